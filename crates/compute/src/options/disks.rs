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
}
