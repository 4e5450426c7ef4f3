//! Imports a local folder as an image that guests mount.

use std::io::{self, ErrorKind};
use std::path::Path;

use frontends::render::Format;
use images::{Dockerignore, Folder, Packing};
use rpc::{OpError, human};
use serde_json::Value;

use crate::client::Client;
use crate::requests::ImageImport;

pub(crate) struct LocalFolder {
    pub files: Folder,
    pub fingerprint: String,
    /// See [`Packing::keeps_owners`].
    pub keeps_owners: bool,
}

/// `for_size` is the advice for a folder that is too large.
pub(crate) fn refusal(error: &io::Error, for_size: &str) -> OpError {
    let refusal = OpError::invalid_argument(human::one_line(&error.to_string()));
    if error.kind() == ErrorKind::FileTooLarge { refusal.hint(for_size) } else { refusal }
}

impl LocalFolder {
    pub fn read(path: &Path, project: &Path) -> Result<LocalFolder, OpError> {
        let root = path.canonicalize().map_err(|error| super::unreadable(&path.display().to_string(), &error))?;
        let refuse = |error| refusal(&error, "mount a smaller folder, or fill a named volume with `muster vm cp`");
        let files = Folder::list(&root, project, &Dockerignore::default()).map_err(refuse)?;
        Ok(LocalFolder { fingerprint: files.fingerprint().map_err(refuse)?, files, keeps_owners: false })
    }

    pub fn import(&self, client: &Client, name: &str, source: &str, format: Format) -> Result<(), OpError> {
        if let Some((name, target)) = self.files.outward_link() {
            let link = human::one_line(&format!("{} in {source} links to {}", name.display(), target.display()));
            crate::terminal::complain(&format!(
                "note: {link}, which is not copied: the link means that path in the guest"
            ));
        }
        let packing = Packing { top: guest_protocol::FOLDER_IN_IMAGE, keeps_owners: self.keeps_owners, time: None };
        let request = ImageImport { name, path: source, fingerprint: &self.fingerprint };
        super::import_written(client, &request, format, |out| {
            self.files.pack(&self.fingerprint, &packing, out).map_err(|error| refusal(&error, ""))
        })
        .map(drop)
    }
}

/// Replaces each path in the values of `--folder` with the name of an image that has its files.
pub(crate) fn import_typed(client: &Client, mounts: Option<&mut Value>, format: Format) -> Result<(), OpError> {
    for mount in mounts.and_then(Value::as_array_mut).into_iter().flatten() {
        let parts = mount.as_str().and_then(|text| text.split_once(":/"));
        let Some((typed, target)) = parts.filter(|(typed, _)| operations::is_like_a_path(typed)) else { continue };
        let path = Path::new(typed).canonicalize().map_err(|error| super::unreadable(typed, &error))?;
        let name = format!("{}.folder", super::source::name_for(&path));
        let folder = LocalFolder::read(&path, &path)?;
        if super::available(client, &name)?.and_then(|image| image.fingerprint).as_ref() != Some(&folder.fingerprint) {
            folder.import(client, &name, typed, format)?;
        }
        *mount = format!("{name}:/{target}").into();
    }
    Ok(())
}
