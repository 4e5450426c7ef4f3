//! The settings of glibc. Nothing else in this crate is unsafe.
#![allow(unsafe_code)]

#[cfg(target_env = "gnu")]
unsafe extern "C" {
    /// Declared in <nss.h>.
    fn __nss_configure_lookup(database: *const std::ffi::c_char, services: *const std::ffi::c_char) -> std::ffi::c_int;
}

/// Restricts name lookups to the services that are part of glibc. For any other in /etc/nsswitch.conf, such as
/// `myhostname` or `sss`, it would load the host's C library into this process, which crashes if that is another version.
#[cfg(target_env = "gnu")]
pub(crate) fn use_built_in_name_services() {
    for (database, services) in [(c"hosts", c"files dns"), (c"passwd", c"files"), (c"group", c"files")] {
        // SAFETY: both are static C strings, and `main` calls this before there is another thread.
        unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
    }
}
