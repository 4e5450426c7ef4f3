//! Which packages of the host's distribution hold a kernel for guests.
//!
//! Debian 12 and 13 have one package for a kernel. Ubuntu has its modules in a second. Later Debian kernels leave
//! `linux-image-RELEASE` empty, and are in `linux-binary-RELEASE` and `linux-modules-RELEASE`.

/// Each always depends on the current kernel for virtual machines: Debian's, then Ubuntu's.
pub(super) const META_PACKAGES: [&str; 2] = [
    if cfg!(target_arch = "x86_64") { "linux-image-cloud-amd64" } else { "linux-image-cloud-arm64" },
    "linux-image-virtual",
];

/// `linux-image-RELEASE` and those of its dependencies that are parts of the kernel. `show` gives a package's control fields,
/// if apt knows it.
pub(super) fn of_kernel(mut show: impl FnMut(&str) -> Option<String>) -> Option<Vec<String>> {
    let release = META_PACKAGES.iter().find_map(|meta| {
        let shown = show(meta)?;
        let mut releases = dependencies(&shown).filter_map(|name| name.strip_prefix("linux-image-"));
        releases.find(|release| release.starts_with(|c: char| c.is_ascii_digit())).map(str::to_owned)
    })?;
    let image = format!("linux-image-{release}");
    let shown = show(&image)?;
    let parts = ["base", "binary", "modules"].map(|part| format!("linux-{part}-{release}"));
    let needed = parts.into_iter().filter(|part| dependencies(&shown).any(|name| name == part));
    Some(std::iter::once(image).chain(needed).collect())
}

fn dependencies(shown: &str) -> impl Iterator<Item = &str> {
    let lists = shown.lines().filter_map(|line| line.strip_prefix("Pre-").unwrap_or(line).strip_prefix("Depends: "));
    lists.flat_map(|list| list.split([',', '|'])).filter_map(|part| part.split_ascii_whitespace().next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_kernel_are_found_behind_its_meta_package() {
        let [debian, ubuntu] = META_PACKAGES;
        for (meta, depends, expect) in [
            (debian, "kmod, linux-base (>= 4.3~), a | b", "linux-image-7-x"),
            (ubuntu, "kmod, linux-modules-7-x", "linux-image-7-x linux-modules-7-x"),
            (
                debian,
                "linux-binary-7-x (= 1), linux-modules-7-x (= 1)",
                "linux-image-7-x linux-binary-7-x linux-modules-7-x",
            ),
        ] {
            let show = |package: &str| match package {
                "linux-image-7-x" => Some(format!("Pre-Depends: linux-base\nDepends: {depends}\n")),
                _ => (package == meta).then(|| "Version: 1\nDepends: linux-modules-x, linux-image-7-x (= 1)\n".into()),
            };
            assert_eq!(of_kernel(show).unwrap().join(" "), expect);
        }
        assert_eq!(of_kernel(|_| None), None);
    }
}
