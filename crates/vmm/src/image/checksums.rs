//! Checksums of a finished folder, kept in it: they tell files that a power cut or a bad disk has damaged.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

/// One line per file, as `b3sum` writes and checks them.
pub(super) const FILE: &str = "B3SUMS";

/// Adds the checksums of all files in `directory`.
pub(crate) fn write(directory: &Path) -> io::Result<()> {
    let lines = sums(directory)?.into_iter().map(|(name, sum)| format!("{sum}  {name}\n"));
    std::fs::write(directory.join(FILE), lines.collect::<String>())
}

/// Whether the files in `directory` are those of its checksums; none if it has no checksums.
pub(crate) fn verify(directory: &Path) -> io::Result<Option<bool>> {
    let text = match std::fs::read_to_string(directory.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text?,
    };
    let expected = text.lines().filter_map(|line| line.split_once("  "));
    let expected: BTreeMap<String, String> = expected.map(|(sum, name)| (name.to_owned(), sum.to_owned())).collect();
    Ok(Some(!expected.is_empty() && expected == sums(directory)?))
}

/// By name, relative to `root`.
fn sums(root: &Path) -> io::Result<BTreeMap<String, String>> {
    let mut sums = BTreeMap::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder)? {
            let path = entry?.path();
            let name = path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned();
            if path.is_dir() {
                folders.push(path);
            } else if name != FILE {
                sums.insert(name, blake3::hash(&std::fs::read(&path)?).to_hex().to_string());
            }
        }
    }
    Ok(sums)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_change_is_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("modules/a.ko");
        std::fs::create_dir(folder.path().join("modules")).unwrap();
        std::fs::write(&file, "whole").unwrap();
        let verify = || verify(folder.path()).unwrap();
        assert_eq!(verify(), None);
        write(folder.path()).unwrap();
        assert_eq!(verify(), Some(true));
        for damage in ["", "whol\0", "whole\0"] {
            std::fs::write(&file, damage).unwrap();
            assert_eq!(verify(), Some(false), "{damage:?}");
        }
        std::fs::write(&file, "whole").unwrap();
        assert_eq!(verify(), Some(true));
        std::fs::write(folder.path().join(FILE), "").unwrap();
        assert_eq!(verify(), Some(false), "the checksums themselves are lost");
    }
}
