//! What a user means by IMAGE.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Of a file's name in that of its image.
const STEM_CHARS_MAX: usize = 64;

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Source {
    /// Only ever an image of the cluster: a typo must not run a stranger's code, or upload a folder.
    Name,
    Path,
    Reference,
}

impl Source {
    /// `exists` says whether there is a file of that name.
    pub fn of(typed: &str, exists: bool) -> Source {
        if operations::is_like_a_path(typed) || (exists && typed.contains(['/', '.'])) {
            Source::Path
        } else if typed.contains(['/', ':']) {
            Source::Reference
        } else {
            Source::Name
        }
    }
}

/// One name for each absolute path of each machine, so that a new state replaces the old one.
pub(super) fn name_for(path: &Path) -> String {
    let stem = path.file_name().unwrap_or_default().to_string_lossy();
    let stem: String =
        stem.chars().filter(|c| c.is_ascii_alphanumeric() || "._-".contains(*c)).take(STEM_CHARS_MAX).collect();
    let host = rustix::system::uname();
    let place: Vec<u64> =
        host.nodename().to_bytes().iter().chain(path.as_os_str().as_bytes()).map(|byte| u64::from(*byte)).collect();
    format!("local-{stem}-{:012x}", base::hash64(&place) >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_is_neither_pulled_nor_uploaded() {
        for (typed, missing, existing) in [
            ("alpine", Source::Name, Source::Name),
            ("app.oci", Source::Name, Source::Path),
            ("alpine:3", Source::Reference, Source::Reference),
            ("team/app", Source::Reference, Source::Path),
            ("./app", Source::Path, Source::Path),
            ("build/app.tar", Source::Path, Source::Path),
        ] {
            assert_eq!((Source::of(typed, false), Source::of(typed, true)), (missing, existing), "{typed}");
        }
    }

    #[test]
    fn every_path_has_a_valid_name_of_its_own() {
        let names = ["/", "/a/my app", "/b/my app"].map(|path| name_for(Path::new(path)));
        assert!(names.iter().all(|name| metadata::valid_image_name(name).is_ok()), "{names:?}");
        assert_ne!(names[1], names[2]);
    }
}
