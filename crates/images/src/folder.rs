//! A folder of a project, which becomes a mount or the context of a build. This runs in the command line.
//!
//! Its fingerprint covers names, modes and contents, but no times or owners, so a fresh checkout changes nothing. Links are never
//! followed. An absolute one means a path in the guest, and a relative one must stay in the project.

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use rpc::human;
use tar::{Builder, EntryType, Header};

use crate::dockerignore::Dockerignore;
use crate::limits::{FOLDER_BYTES_MAX, FOLDER_FILES_MAX};

/// The list of a folder's files. Sockets, pipes and devices are left out.
pub struct Folder {
    root: PathBuf,
    /// A folder comes before its content.
    entries: Vec<Entry>,
    bytes: u64,
}

struct Entry {
    /// Empty for the root.
    name: PathBuf,
    file: Metadata,
    link: Option<PathBuf>,
}

/// The form of a folder's archive.
pub struct Packing<'a> {
    /// The name of the root.
    pub top: &'a str,
    /// Only the calling user's files become root's, not all. A database's files have an owner of their own.
    pub keeps_owners: bool,
    /// In seconds since 1970, in place of each file's own time.
    pub time: Option<u64>,
}

impl Folder {
    /// Lists the files, but reads none. `root` and `project` are canonical.
    ///
    /// # Errors
    /// Names what cannot be listed or leaves both `root` and `project`. Too much gives [`io::ErrorKind::FileTooLarge`].
    pub fn list(root: &Path, project: &Path, ignore: &Dockerignore) -> io::Result<Folder> {
        let mut folder = Folder { root: root.to_owned(), entries: Vec::new(), bytes: 0 };
        let mut ahead = vec![PathBuf::new()];
        while let Some(name) = ahead.pop() {
            let children = folder.visit(&name, project, ignore).map_err(|error| at(&root.join(&name), &error))?;
            ahead.extend(children.into_iter().rev());
            let limit = if folder.bytes > FOLDER_BYTES_MAX {
                human::limit(FOLDER_BYTES_MAX)
            } else if folder.entries.len() + ahead.len() > FOLDER_FILES_MAX {
                format!("{} files", human::grouped(FOLDER_FILES_MAX as u64))
            } else {
                continue;
            };
            let message = format!(
                "{} has more than {limit}, the limit, which was reached at ./{}",
                root.display(),
                name.display()
            );
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
        }
        Ok(folder)
    }

    /// Adds an entry unless it is ignored, and returns the names in it that need a visit.
    fn visit(&mut self, name: &Path, project: &Path, ignore: &Dockerignore) -> io::Result<Vec<PathBuf>> {
        let path = self.root.join(name);
        let file = fs::symlink_metadata(&path)?;
        let is_ignored = name.parent().is_some() && ignore.ignores(name);
        let mut children = Vec::new();
        match file.is_dir().then(|| fs::read_dir(&path)) {
            Some(Ok(listed)) => {
                let names = listed.map(|child| child.map(|child| name.join(child.file_name())));
                let wanted =
                    names.filter(|it| !it.as_ref().is_ok_and(|it| ignore.ignores(it) && !ignore.may_keep_below(it)));
                children = wanted.take(FOLDER_FILES_MAX + 1).collect::<io::Result<_>>()?;
                children.sort_by(|a: &PathBuf, b| a.as_os_str().cmp(b.as_os_str()));
            }
            Some(Err(error)) if !is_ignored => return Err(error),
            _ => {}
        }
        if is_ignored || !(file.is_dir() || file.is_file() || file.is_symlink()) {
            return Ok(children);
        }
        let link = file.is_symlink().then(|| fs::read_link(&path)).transpose()?;
        if let Some(link) = link.as_ref().filter(|link| link.is_relative()) {
            let target = normalized(&path.with_file_name("").join(link));
            if !target.starts_with(&self.root) && !target.starts_with(project) {
                return Err(io::Error::other(format!(
                    "it links to {}, outside the project; replace it with a copy",
                    link.display()
                )));
            }
        }
        self.bytes += if file.is_file() { file.len() } else { 0 };
        self.entries.push(Entry { name: name.to_owned(), file, link });
        Ok(children)
    }

    /// Takes out a file under all its names.
    pub fn remove(&mut self, file: &Metadata) {
        self.entries.retain(|entry| (entry.file.dev(), entry.file.ino()) != (file.dev(), file.ino()));
    }

    /// Such as `3 files, 12 KiB`.
    #[must_use]
    pub fn size_text(&self) -> String {
        let files = self.entries.iter().filter(|entry| !entry.file.is_dir()).count();
        format!("{}, {}", human::count(files, "file"), human::bytes(self.bytes as usize))
    }

    /// A link that does not lead to the same file in a guest as here, with its target.
    #[must_use]
    pub fn outward_link(&self) -> Option<(&Path, &Path)> {
        let mut links = self.entries.iter().filter_map(|entry| Some((entry.name.as_path(), entry.link.as_deref()?)));
        links.find(|(name, link)| {
            link.is_absolute()
                || !normalized(&self.root.join(name).with_file_name("").join(link)).starts_with(&self.root)
        })
    }

    /// # Errors
    /// Names what cannot be read.
    pub fn fingerprint(&self) -> io::Result<String> {
        self.read(|_, content| io::copy(content, &mut io::sink()).map(drop))
    }

    /// Writes a tar archive.
    ///
    /// # Errors
    /// Also if the files no longer have this `fingerprint`.
    pub fn pack(&self, fingerprint: &str, packing: &Packing<'_>, out: impl Write) -> io::Result<()> {
        let owner = |id: u32, own: u32| if packing.keeps_owners && id != own { id.into() } else { 0 };
        let mut archive = Builder::new(out);
        let packed = self.read(|Entry { name, file, link }, content| {
            let name = Path::new(packing.top).join(name);
            let mut header = Header::new_gnu();
            header.set_mode(file.mode() & 0o7777);
            header.set_uid(owner(file.uid(), rustix::process::geteuid().as_raw()));
            header.set_gid(owner(file.gid(), rustix::process::getegid().as_raw()));
            header.set_mtime(packing.time.unwrap_or(file.mtime().try_into().unwrap_or(0)));
            header.set_size(if file.is_file() { file.len() } else { 0 });
            if let Some(link) = link {
                header.set_entry_type(EntryType::Symlink);
                return archive.append_link(&mut header, name, link);
            }
            header.set_entry_type(if file.is_dir() { EntryType::Directory } else { EntryType::Regular });
            archive.append_data(&mut header, name, content)
        })?;
        if packed != fingerprint {
            return Err(at(&self.root, &changed()));
        }
        archive.finish()
    }

    /// Has `take` read the content of each entry, and returns the fingerprint.
    fn read(&self, mut take: impl FnMut(&Entry, &mut dyn Read) -> io::Result<()>) -> io::Result<String> {
        let mut hasher = blake3::Hasher::new();
        for entry in &self.entries {
            let path = self.root.join(&entry.name);
            let length = entry.file.is_file().then_some(entry.file.len());
            // The group's right to write follows the umask of a checkout.
            write!(hasher, "{:?}", (&entry.name, entry.file.mode() & !0o020, length, &entry.link))?;
            let mut read = || {
                let Some(length) = length else { return take(entry, &mut io::empty()) };
                let file = File::open(&path)?;
                take(entry, &mut Hashing { inner: (&file).take(length), hasher: &mut hasher })?;
                if file.metadata()?.len() == length { Ok(()) } else { Err(changed()) }
            };
            read().map_err(|error| at(&path, &error))?;
        }
        Ok(hasher.finalize().to_string())
    }
}

struct Hashing<'a, R> {
    inner: R,
    hasher: &'a mut blake3::Hasher,
}

impl<R: Read> Read for Hashing<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read(buffer).inspect(|count| _ = self.hasher.update(&buffer[..*count]))
    }
}

fn changed() -> io::Error {
    io::Error::other("it changed meanwhile; stop what writes to it, and try again")
}

fn at(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// An absolute path without `.` and `..`, whether it exists or not.
#[must_use]
pub fn normalized(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir => _ = plain.pop(),
            other => plain.push(other),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    fn list(root: &Path, rules: &str) -> io::Result<Folder> {
        Folder::list(root, root, &Dockerignore::parse(rules).unwrap())
    }

    #[test]
    fn only_names_modes_and_contents_count() {
        let fingerprint = |name: &str, content: &str, mode| {
            let root = tempfile::tempdir().unwrap();
            fs::write(root.path().join(name), content).unwrap();
            fs::write(root.path().join("ignored"), root.path().display().to_string()).unwrap();
            fs::set_permissions(root.path().join(name), fs::Permissions::from_mode(mode)).unwrap();
            list(root.path(), "ignored").unwrap().fingerprint().unwrap()
        };
        let first = fingerprint("a", "1", 0o644);
        assert_eq!(first, fingerprint("a", "1", 0o664));
        assert!(
            ![fingerprint("b", "1", 0o644), fingerprint("a", "2", 0o644), fingerprint("a", "1", 0o755)]
                .contains(&first)
        );
    }

    #[test]
    fn a_change_after_the_fingerprint_is_noticed() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("a"), "1").unwrap();
        let folder = list(root.path(), "").unwrap();
        let fingerprint = folder.fingerprint().unwrap();
        for content in ["1", "2", "12", ""] {
            fs::write(root.path().join("a"), content).unwrap();
            let packed =
                folder.pack(&fingerprint, &Packing { top: "top", keeps_owners: false, time: None }, io::sink());
            assert_eq!(packed.is_ok(), content == "1");
        }
    }

    #[test]
    fn huge_files_and_escaping_links_are_refused_unless_ignored() {
        let root = tempfile::tempdir().unwrap();
        File::create(root.path().join("huge")).unwrap().set_len(10 << 30).unwrap();
        symlink("a/../../secret", root.path().join("out")).unwrap();
        symlink("/dev/stdout", root.path().join("log")).unwrap();
        for (rules, error) in [("out", "more than 4 GiB"), ("huge", "outside the project")] {
            assert!(list(root.path(), rules).is_err_and(|it| it.to_string().contains(error)), "{error}");
        }
        assert_eq!(list(root.path(), "out\nhuge").unwrap().outward_link().unwrap().0, Path::new("log"));
    }
}
