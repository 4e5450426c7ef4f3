//! Looks up the volumes and folders that a VM's settings name.

use compute::limits::VM_FOLDERS_MAX;
use compute::{FolderMount, ImageKind, ImageRef, VolumeMount};
use metadata::Metadata;
use rpc::OpError;

use super::program::is_guest_path;
use super::settings::must_be;

/// Reads `NAME:/PATH[:ro|:nocopy]` for each volume.
pub(super) fn volumes(metadata: &Metadata, given: &[String]) -> Result<Vec<VolumeMount>, OpError> {
    let mount = |text: &String| {
        let wrong = || must_be("volume", "NAME:/PATH or NAME:/PATH:ro, with a name from `muster volume list`", text);
        let (name, path, read_only) = match text.split(':').collect::<Vec<_>>()[..] {
            [name, path] | [name, path, "rw" | "nocopy"] => (name, path, false),
            [name, path, "ro"] => (name, path, true),
            _ => return Err(wrong()),
        };
        let path = path.trim_end_matches('/');
        if name.is_empty() || name.contains('/') || !is_guest_path(path) {
            return Err(wrong());
        }
        let id = crate::volume::find(metadata, name)?.id;
        Ok(VolumeMount {
            name: name.to_owned(),
            id,
            path: path.to_owned(),
            read_only,
            nocopy: text.ends_with(":nocopy").then_some(true),
        })
    };
    if given.len() > compute::VM_VOLUMES_MAX {
        return Err(OpError::field("volume", format!("can name at most {} volumes", compute::VM_VOLUMES_MAX)));
    }
    let mut mounts: Vec<VolumeMount> = Vec::new();
    for text in given {
        let mount = mount(text)?;
        if mounts.iter().any(|other| other.id == mount.id || other.path == mount.path) {
            return Err(must_be("volume", "a different volume and path each time", text));
        }
        mounts.push(mount);
    }
    Ok(mounts)
}

/// The image in `IMAGE:/PATH`, whose name may have a colon too.
pub(crate) fn folder_image(text: &str) -> &str {
    text.split_once(":/").map_or(text, |(image, _)| image)
}

pub(super) fn folders(metadata: &Metadata, given: &[String]) -> Result<Option<Vec<FolderMount>>, OpError> {
    if given.len() > VM_FOLDERS_MAX {
        return Err(OpError::field("folder", format!("can name at most {VM_FOLDERS_MAX} folders")));
    }
    let mut mounts: Vec<FolderMount> = Vec::new();
    for text in given {
        let name = folder_image(text);
        let path = text[name.len()..].trim_start_matches(':').trim_end_matches(":ro").trim_end_matches('/');
        if !is_guest_path(path) || path.contains(':') || mounts.iter().any(|other| other.path == path) {
            return Err(must_be("folder", "IMAGE:/PATH, with a different path each time", text));
        }
        let image = metadata.images.get(name).map(|record| &record.image).filter(|it| it.kind == ImageKind::Container);
        let image = image
            .ok_or_else(|| must_be("folder", "IMAGE:/PATH with a container image from `muster image list`", text))?;
        let image = ImageRef { config: Default::default(), ..image.clone() };
        mounts.push(FolderMount { name: name.to_owned(), image, path: path.to_owned() });
    }
    Ok(Some(mounts).filter(|mounts| !mounts.is_empty()))
}
