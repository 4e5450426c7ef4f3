//! The settings of glibc and of the allocator. Nothing else in this crate is unsafe.
#![allow(unsafe_code)]

use std::ffi::{c_int, c_long};

#[cfg(target_env = "gnu")]
unsafe extern "C" {
    /// Declared in <nss.h>.
    fn __nss_configure_lookup(database: *const std::ffi::c_char, services: *const std::ffi::c_char) -> c_int;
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

// SAFETY: these are the signatures in `mimalloc.h`. The functions take any numbers.
unsafe extern "C" {
    safe fn mi_option_set_default(option: c_int, value: c_long);
    #[cfg(test)]
    safe fn mi_option_get(option: c_int) -> c_long;
    #[cfg(all(test, target_arch = "x86_64", target_env = "gnu"))]
    safe fn mi_good_size(bytes: usize) -> usize;
}

/// `mi_option_purge_delay`, which the Rust bindings lack.
const PURGE_DELAY: c_int = 15;

/// The allocator keeps free memory for a second, which adds 30 to 40 MiB to a node under full load. A shorter time than this one
/// costs more page faults.
pub(crate) fn return_free_memory_sooner() {
    mi_option_set_default(PURGE_DELAY, 100);
}

#[test]
fn the_option_is_the_one_with_a_default_of_a_second() {
    assert_eq!(mi_option_get(PURGE_DELAY), 1_000);
    return_free_memory_sooner();
    assert_eq!(mi_option_get(PURGE_DELAY), 100);
}

/// With the default pages, this buffer would be rounded up to a size class of 40 KiB.
#[test]
#[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
fn the_allocator_is_built_with_the_settings_in_cargos_config() {
    assert_eq!(mi_good_size(33 << 10), 36 << 10);
}
