//! Fetches the guest kernel into a directory of the user's, for hosts that cannot download it themselves.
//!
//! Without apt, the packages come straight from a Debian mirror (wiki.debian.org/DebianRepository/Format). They are
//! checked against its index, for which only TLS vouches.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::debian::{self, failed, run};
use super::{ImageError, Scratch, io_error, packages, publish, read_bounded};

const MIRROR_DEFAULT: &str = "https://deb.debian.org/debian";
const INDEX: &str = "dists/stable/main/binary-amd64/Packages.xz";
/// A member of an ar archive begins with its name, and has its size in decimal digits at [`AR_SIZE`].
const AR_HEADER_BYTES: usize = 60;
const AR_SIZE: std::ops::Range<usize> = 48..58;

/// Creates `directory` with `vmlinuz` and `modules/`, and returns the kernel's path. Uses this host's apt if that knows a
/// kernel and no `mirror` is given.
///
/// # Errors
/// The directory has files already, or the download fails.
pub fn fetch_kernel(directory: &Path, mirror: Option<&str>) -> Result<PathBuf, ImageError> {
    let directory = std::path::absolute(directory).map_err(io_error(directory))?;
    std::fs::create_dir_all(&directory).map_err(io_error(&directory))?;
    if directory.read_dir().map_err(io_error(&directory))?.next().is_some() {
        return Err(io_error(&directory)(std::io::Error::other("it is not empty; name a new directory")));
    }
    let scratch = directory.with_extension(format!("partial-{}", std::process::id()));
    std::fs::create_dir(&scratch).map_err(io_error(&scratch))?;
    let scratch = Scratch(scratch);
    let known_to_apt = if mirror.is_none() { debian::resolve().ok() } else { None };
    match known_to_apt {
        Some(packages) => debian::download(&packages, &scratch.0)?,
        None => download(mirror.unwrap_or(MIRROR_DEFAULT), &scratch.0).map_err(|error| match error {
            ImageError::Fetch { reason } => ImageError::Mirror { reason },
            other => other,
        })?,
    }
    let finished = scratch.0.join("finished");
    debian::unpack(&scratch.0, &finished)?;
    publish(&finished, &directory)?;
    Ok(directory.join("vmlinuz"))
}

/// Downloads the kernel's packages, and extracts them into `tree` in `scratch`.
fn download(mirror: &str, scratch: &Path) -> Result<(), ImageError> {
    let tool = |name: &str, arguments: &[&str]| run(Command::new(name).args(arguments).current_dir(scratch));
    let get = |path: &str, file: &str| {
        let url = format!("{}/{path}", mirror.trim_end_matches('/'));
        tool(
            "curl",
            &["-fsSL", "--retry", "5", "--speed-time", "30", "--max-filesize", "512M", "-o", file, "--url", &url],
        )
    };
    get(INDEX, "index.xz")?;
    let index = tool("xz", &["-dc", "index.xz"])?;
    let show = |package: &str| index.rsplit("\n\n").find(|entry| field(entry, "Package") == Some(package));
    let packages = packages::of_kernel(|package| show(package).map(str::to_owned));
    std::fs::create_dir(scratch.join("tree")).map_err(io_error(scratch))?;
    for package in packages.ok_or_else(|| failed("its index has no kernel for virtual machines".into()))? {
        let entry = show(&package).and_then(|entry| field(entry, "Filename").zip(field(entry, "SHA256")));
        let (path, checksum) = entry.ok_or_else(|| failed(format!("its index lacks {package}")))?;
        get(path, "package")?;
        if tool("sha256sum", &["package"])?.split(' ').next() != Some(checksum) {
            return Err(failed(format!("{package} does not have the checksum that the index gives")));
        }
        let bytes = read_bounded(&scratch.join("package"))?;
        let data = data_archive(&bytes).ok_or_else(|| failed(format!("{package} is not a Debian package")))?;
        std::fs::write(scratch.join("data"), data).map_err(io_error(scratch))?;
        tool("tar", &["-xf", "data", "-C", "tree"])?;
    }
    Ok(())
}

fn field<'a>(entry: &'a str, name: &str) -> Option<&'a str> {
    entry.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

/// The tar archive with the files of a package; see deb(5).
fn data_archive(package: &[u8]) -> Option<&[u8]> {
    let mut rest = package.strip_prefix(b"!<arch>\n")?;
    loop {
        let (header, after) = rest.split_at_checked(AR_HEADER_BYTES)?;
        let size: usize = str::from_utf8(&header[AR_SIZE]).ok()?.trim().parse().ok()?;
        if header.starts_with(b"data.tar") {
            return after.get(..size);
        }
        rest = after.get(size.next_multiple_of(2)..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAKE_MIRROR: &str = r"umask 22; mkdir -p p/DEBIAN p/boot p/lib/modules/7 $(dirname $1)
        echo kernel >p/boot/vmlinuz-7; printf '\177ELF' >p/lib/modules/7/ext4.ko
        printf 'Package: linux-image-7\nVersion: 1\nArchitecture: all\n' >p/DEBIAN/control
        dpkg-deb -Zxz --build p
        { printf 'Package: %s\nDepends: linux-image-7 (= 1)\n\n' $2; cat p/DEBIAN/control
          echo Filename: p.deb; echo SHA256: $(sha256sum p.deb | cut -c-64); } | xz >$1";

    #[test]
    fn a_kernel_comes_from_a_mirror_unless_it_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let mut make = Command::new("sh");
        make.args(["-ec", MAKE_MIRROR, "sh", INDEX, packages::META_PACKAGES[0]]).current_dir(&folder);
        run(&mut make).unwrap();
        let mirror = format!("file://{}", folder.path().display());
        let fetch = |name| fetch_kernel(&folder.path().join(name), Some(&mirror));
        let kernel = fetch("first").unwrap();
        assert_eq!(std::fs::read(&kernel).unwrap(), b"kernel\n");
        assert!(kernel.with_file_name("modules/ext4.ko").exists());
        assert!(matches!(fetch("first"), Err(ImageError::Io { .. })));
        std::fs::write(folder.path().join("p.deb"), "other").unwrap();
        assert!(fetch("second").unwrap_err().to_string().contains("checksum"));
    }
}
