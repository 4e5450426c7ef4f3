//! Why a node does not start, or does not connect. Erlang only says `nodistribution` or `pang`.

mod cookie;
mod name;

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use beam::{Config, ConnectError, Cookie, Seed, Tls};
use serde::Serialize;

pub use self::name::OwnName;
use crate::limits::FILE_BYTES_MAX;

/// What to check.
pub struct Checks {
    /// The name of a node that is to start on this machine.
    pub own_name: Option<OwnName>,
    /// Nodes to connect to.
    pub nodes: Vec<Seed>,
    /// In place of the file that Erlang reads.
    pub cookie_file: Option<PathBuf>,
    pub epmd_port: u16,
    pub tls: Option<Tls>,
    /// For each check.
    pub timeout: Duration,
}

/// The result of one check.
#[derive(Debug, Serialize)]
pub struct Finding {
    /// `epmd`, `name`, `cookie`, or the name of a node.
    pub check: String,
    /// None if the check has passed.
    pub cause: Option<Cause>,
    /// What was found, and what to do about it.
    pub message: String,
}

/// docs/reference/erlang.md explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    NoEpmd,
    NameInUse,
    InvalidName,
    DottedShortName,
    MixedNames,
    NoHost,
    NoCookieFile,
    BadCookieFile,
    NotRegistered,
    Unreachable,
    WrongNode,
    NotAllowed,
    WrongCookie,
    TlsExpected,
    HandshakeFailed,
}

type Problem = (Cause, String);
type Outcome = Result<String, Problem>;

impl Checks {
    /// Runs all checks that apply. None changes anything.
    pub async fn run(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut note = |check: &str, outcome: Outcome| {
            let (cause, message) = outcome.map_or_else(|(cause, text)| (Some(cause), text), |text| (None, text));
            findings.push(Finding { check: check.to_owned(), cause, message });
        };
        if self.own_name.is_some() || self.nodes.is_empty() {
            let names = beam::epmd_names("127.0.0.1", self.epmd_port, self.timeout).await.ok();
            let names: Option<Vec<String>> = names.map(|names| names.into_iter().map(|(name, _)| name).collect());
            note("epmd", self.describe_epmd(names.as_deref()));
            if let Some(own) = &self.own_name {
                note("name", own.check(&names.unwrap_or_default(), self.timeout).await);
            }
        }
        let found = cookie::find(self.cookie_file.as_deref(), !self.nodes.is_empty());
        let cookie = found.as_ref().ok().and_then(|(cookie, _)| cookie.clone());
        note("cookie", found.map(|(_, text)| text));
        for seed in &self.nodes {
            note(seed.node.as_str(), self.connect(seed, cookie.clone()).await);
        }
        findings
    }

    fn describe_epmd(&self, names: Option<&[String]>) -> Outcome {
        let port = self.epmd_port;
        let advice = "run `epmd -daemon`, or use `muster beam test`";
        match names {
            None => Err((
                Cause::NoEpmd,
                format!("no EPMD answers on port {port}, and Node.start does not start one: {advice}"),
            )),
            Some([]) => Ok(format!("answers on port {port}")),
            Some(names) => Ok(format!("answers on port {port}, and knows {}", names.join(", "))),
        }
    }

    async fn connect(&self, seed: &Seed, cookie: Option<Cookie>) -> Outcome {
        if self.own_name.as_ref().is_some_and(|own| own.long != seed.node.is_long()) {
            let flag = if seed.node.is_long() { "--name" } else { "--sname" };
            let message = format!("long and short names cannot connect: start your node with {flag}");
            return Err((Cause::MixedNames, message));
        }
        let has_cookie = cookie.is_some();
        // All other causes show before the cookie is needed.
        let cookie = cookie.unwrap_or_else(|| Cookie::new("nocookie").expect("it is printable ASCII"));
        let config = Config::new(&format!("muster-doctor-{}", std::process::id()), vec![seed.clone()], cookie);
        let config = Config { epmd_port: self.epmd_port, tls: self.tls.clone(), ..config };
        match beam::probe(&config, &seed.node, self.timeout).await {
            Ok(()) => Ok("accepts the connection".into()),
            Err(ConnectError::WrongCookie) if !has_cookie => Ok("answers, but there is no cookie to try".into()),
            Err(error) => Err(problem(&error)),
        }
    }
}

fn problem(error: &ConnectError) -> Problem {
    let cause = match error {
        ConnectError::NoHost { .. } => Cause::NoHost,
        ConnectError::NoEpmd { .. } => Cause::NoEpmd,
        ConnectError::NotRegistered { .. } => Cause::NotRegistered,
        ConnectError::NotListening { .. } | ConnectError::Timeout => Cause::Unreachable,
        ConnectError::WrongNode { .. } => Cause::WrongNode,
        ConnectError::NameInUse { .. } => Cause::NameInUse,
        ConnectError::NotAllowed { .. } => Cause::NotAllowed,
        ConnectError::WrongCookie => Cause::WrongCookie,
        ConnectError::TlsExpected => Cause::TlsExpected,
        ConnectError::Tls { .. } | ConnectError::Protocol { .. } => Cause::HandshakeFailed,
    };
    (cause, error.to_string())
}

/// Reads a cookie, key or certificate.
///
/// # Errors
/// Also if it is too large to be one.
pub fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let length = std::fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if length as u64 > FILE_BYTES_MAX { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}
