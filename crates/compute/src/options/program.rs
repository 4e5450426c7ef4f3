//! What runs in a VM.

use minicbor::{Decode, Encode};

/// The health command that turns the image's check off.
pub const NO_HEALTH_CHECK: &str = "none";

/// The user's settings, which override those of the image. If neither names a command, the guest idles.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Program {
    #[n(0)]
    pub entrypoint: Option<Vec<String>>,
    #[n(1)]
    pub command: Vec<String>,
    /// Each `NAME=VALUE`.
    #[n(2)]
    pub env: Vec<String>,
    #[n(3)]
    pub user: Option<String>,
    #[n(4)]
    pub workdir: Option<String>,
    #[n(5)]
    pub stop_signal: Option<String>,
    #[n(6)]
    pub stop_grace_ms: Option<u64>,
    #[n(7)]
    pub files: Vec<GuestFile>,
    #[n(8)]
    pub health: Option<HealthCheck>,
    /// A client starts the program and has its input and output, as with `muster run`.
    #[n(9)]
    pub attached: bool,
    #[n(10)]
    pub secrets: Option<Vec<SecretUse>>,
    /// It is the first process of a PID namespace. Never `Some(false)`. Since cluster version 4.
    #[n(11)]
    pub pid_1: Option<bool>,
    /// In place of the VM's name. Since cluster version 4.
    #[n(12)]
    pub hostname: Option<String>,
    /// Further names by which a replica reaches itself, also before it is ready.
    #[n(13)]
    pub aliases: Option<Vec<String>>,
    /// Further names in its `/etc/hosts`. Never empty. Since cluster version 5.
    #[n(14)]
    pub extra_hosts: Option<Vec<(String, std::net::IpAddr)>>,
}

/// A secret that the program gets.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SecretUse {
    #[n(0)]
    pub name: String,
    /// As this environment variable, or else as a file.
    #[n(1)]
    pub variable: Option<String>,
    /// The name of that file, if not the secret's. Since cluster version 4.
    #[n(2)]
    pub file: Option<String>,
}

impl std::fmt::Display for SecretUse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.variable.iter().try_for_each(|variable| write!(f, "{variable}="))?;
        f.write_str(&self.name)?;
        self.file.iter().try_for_each(|file| write!(f, ":{file}"))
    }
}

impl crate::VmSpec {
    /// The names of its secrets.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        self.options.iter().flat_map(|options| &options.program.secrets).flatten().map(|secret| secret.name.as_str())
    }
}

/// A file that is written before the program starts.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct GuestFile {
    #[n(0)]
    pub path: String,
    #[n(1)]
    pub mode: u32,
    #[cbor(n(2), with = "minicbor::bytes")]
    pub content: Vec<u8>,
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
    /// After so many failures in a row the program is ended as unhealthy.
    #[n(3)]
    pub retries: u32,
    /// Failures do not count for so long, or until the first success.
    #[n(4)]
    pub start_period_ms: u64,
}
