//! Looks up the volumes that a VM's settings name.

use compute::VolumeMount;
use metadata::Metadata;
use rpc::OpError;

use super::program::is_guest_path;
use super::settings::must_be;

/// Reads `NAME:/PATH[:ro]` for each volume.
pub(super) fn volumes(metadata: &Metadata, given: &[String]) -> Result<Vec<VolumeMount>, OpError> {
    let mount = |text: &String| {
        let wrong = || must_be("volume", "NAME:/PATH or NAME:/PATH:ro, with a name from `muster volume list`", text);
        let (name, path, read_only) = match text.split(':').collect::<Vec<_>>()[..] {
            [name, path] | [name, path, "rw"] => (name, path, false),
            [name, path, "ro"] => (name, path, true),
            _ => return Err(wrong()),
        };
        let path = path.trim_end_matches('/');
        if name.is_empty() || name.contains('/') || !is_guest_path(path) {
            return Err(wrong());
        }
        let id = crate::volume::find(metadata, name)?.id;
        Ok(VolumeMount { name: name.to_owned(), id, path: path.to_owned(), read_only })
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
