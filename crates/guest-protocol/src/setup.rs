//! What a guest is to become. The host has already merged the user's settings with those of the image.

use minicbor::{Decode, Encode};

/// An image that was made from a folder has its files here, where no import takes them for an archive of layers.
pub const FOLDER_IN_IMAGE: &str = ".muster-folder";

/// Everything that the agent needs to know.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Setup {
    #[n(0)]
    pub hostname: String,
    #[n(1)]
    pub root: Root,
    /// In the order of their disks: `vol0`, `vol1`, and so on.
    #[n(2)]
    pub volumes: Vec<Volume>,
    #[n(3)]
    pub files: Vec<File>,
    /// Without arguments the guest idles.
    #[n(4)]
    pub program: Process,
    /// A client starts the program as a command.
    #[n(5)]
    pub attached: bool,
    #[n(6)]
    pub stop_signal: i32,
    #[n(7)]
    pub stop_grace_ms: u64,
    #[n(8)]
    pub health: Option<HealthCheck>,
    #[n(20)]
    pub secrets: Option<Vec<Secret>>,
    /// The program is the first process of a PID namespace.
    #[n(21)]
    pub pid_1: Option<bool>,
    /// Further names of the guest in its `/etc/hosts`.
    #[n(22)]
    pub aliases: Option<Vec<String>>,
    /// Random bytes for a clone. A guest that has other ones, or none, takes this set-up in place of its own.
    #[n(23)]
    pub clone_seed: Option<[u8; 32]>,
    /// The guest is the VM that was suspended, and so keeps its commands.
    #[n(24)]
    pub resumed: Option<bool>,
    /// The paths of the disks `folder0`, `folder1`, and so on.
    #[n(25)]
    pub folders: Option<Vec<String>>,
    /// Names of other machines in its `/etc/hosts`.
    #[n(26)]
    pub extra_hosts: Option<Vec<(String, std::net::IpAddr)>>,
}

/// A secret of the program.
#[derive(Clone, PartialEq, Eq, Encode, Decode)]
pub struct Secret {
    #[n(0)]
    pub name: String,
    /// It becomes this environment variable, or else a file in memory.
    #[n(1)]
    pub variable: Option<String>,
    /// Empty wherever the host stores a set-up.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub value: Vec<u8>,
    /// The name of its file, if not its own.
    #[n(3)]
    pub file: Option<String>,
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secret").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Where the root file system comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Encode, Decode)]
#[cbor(index_only)]
pub enum Root {
    #[default]
    #[n(0)]
    Initrd,
    /// The disk `root` over the disk `image`.
    #[n(1)]
    Overlay,
    /// A whole system has mounted its own.
    #[n(2)]
    System,
}

/// Where a volume is mounted.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct Volume {
    #[n(0)]
    pub path: String,
    #[n(1)]
    pub read_only: bool,
    /// If it is new, it gets the files that it covers.
    #[n(2)]
    pub seeded: Option<bool>,
}

/// A file that is written before the program starts.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct File {
    #[n(0)]
    pub path: String,
    #[n(1)]
    pub mode: u32,
    #[cbor(n(2), with = "minicbor::bytes")]
    pub content: Vec<u8>,
}

/// What to run, and how. Empty means not set.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Process {
    #[n(0)]
    pub arguments: Vec<String>,
    /// Each `NAME=VALUE`; the last of a name counts.
    #[n(1)]
    pub env: Vec<String>,
    /// `USER[:GROUP]`, by name or number.
    #[n(2)]
    pub user: String,
    #[n(3)]
    pub workdir: String,
}

/// A shell command that succeeds while the program is well.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct HealthCheck {
    #[n(0)]
    pub command: String,
    #[n(1)]
    pub interval_ms: u64,
    #[n(2)]
    pub timeout_ms: u64,
    #[n(3)]
    pub retries: u32,
    #[n(4)]
    pub start_period_ms: u64,
    /// An unhealthy program runs on, and may become healthy again.
    #[n(5)]
    pub only_reports: Option<bool>,
}
