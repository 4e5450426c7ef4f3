//! Where a VM keeps its files.

use minicbor::{Decode, Encode};

/// The size of a root disk for which none is given.
pub const ROOT_BYTES_DEFAULT: u64 = 10 << 30;

/// The disks of a VM.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Disks {
    /// Size of the writable root disk, if not the default.
    #[n(0)]
    pub root_bytes: Option<u64>,
    /// The root disk survives restarts, which ties the VM to its node.
    #[n(1)]
    pub keep_root: bool,
    #[n(2)]
    pub volumes: Vec<VolumeMount>,
    /// Never empty. Since cluster version 5.
    #[n(3)]
    pub folders: Option<Vec<FolderMount>>,
}

impl Disks {
    #[must_use]
    pub fn folders(&self) -> &[FolderMount] {
        self.folders.as_deref().unwrap_or_default()
    }
}

/// The files of an image as a read-only folder in a guest. At the path of a writable volume, they are its first content.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode, derive_more::Display)]
#[display("{name}:{path}")]
pub struct FolderMount {
    #[n(0)]
    pub name: String,
    /// The meaning of that name when it was chosen.
    #[n(1)]
    pub image: super::ImageRef,
    #[n(2)]
    pub path: String,
}

/// A volume in a guest.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct VolumeMount {
    #[n(0)]
    pub name: String,
    #[n(1)]
    pub id: u64,
    #[n(2)]
    pub path: String,
    #[n(3)]
    pub read_only: bool,
    /// A new volume does not get the image's files. Never `Some(false)`. Since cluster version 5.
    #[n(4)]
    pub nocopy: Option<bool>,
}

impl std::fmt::Display for VolumeMount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mode = if self.read_only { ":ro" } else { self.nocopy.map_or("", |_| ":nocopy") };
        write!(f, "{}:{}{mode}", self.name, self.path)
    }
}
