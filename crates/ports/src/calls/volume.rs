//! What only the host of a volume knows.

use minicbor::{Decode, Encode};

use crate::HostCall;

/// How many bytes are free for volumes.
#[derive(Encode, Decode)]
pub struct VolumeSpace;

impl HostCall for VolumeSpace {
    const SERVICE: &'static str = "volume.space";
    const IS_QUESTION: bool = true;
    type Answer = u64;
}

/// How many percent of the task with this id are done.
#[derive(Encode, Decode)]
pub struct VolumeProgress(#[n(0)] pub u64);

impl HostCall for VolumeProgress {
    const SERVICE: &'static str = "volume.progress";
    type Answer = u8;
}

/// The file of a volume, followed by those of its snapshots.
#[derive(Encode, Decode)]
pub struct VolumeFiles {
    #[n(0)]
    pub volume: u64,
    #[n(1)]
    pub snapshots: Vec<u64>,
}

impl HostCall for VolumeFiles {
    const SERVICE: &'static str = "volume.files";
    type Answer = Vec<VolumeFile>;
}

#[derive(Encode, Decode)]
pub struct VolumeFile {
    #[n(0)]
    pub path: String,
    /// None if it is missing.
    #[n(1)]
    pub used_bytes: Option<u64>,
}
