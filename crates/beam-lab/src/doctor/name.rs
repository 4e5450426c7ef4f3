//! The name of a node that is to start, by the rules of OTP's module `net_kernel`.

use std::process::Stdio;
use std::time::Duration;

use beam::ConnectError;
use tokio::time::timeout;

use super::{Cause, Outcome, problem};

/// The value of `-name` or `-sname`.
#[derive(Clone, Debug)]
pub struct OwnName {
    pub text: String,
    pub long: bool,
}

impl OwnName {
    pub(super) async fn check(&self, registered: &[String], limit: Duration) -> Outcome {
        let (name, host) = self.text.split_once('@').unwrap_or((&self.text, ""));
        let consists_of =
            |text: &str, signs: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c));
        if name.is_empty()
            || self.text.len() > beam::limits::ATOM_CHARS_MAX
            || !consists_of(name, "_-")
            || !consists_of(host, "_-.:")
        {
            let message = "this is no node name: use letters, digits, _ and -, then @ and a host".into();
            return Err((Cause::InvalidName, message));
        }
        if !self.long && host.contains('.') {
            let advice = format!("use --name (longnames), or {name}@localhost");
            return Err((Cause::DottedShortName, format!("the host of a short name cannot contain dots: {advice}")));
        }
        if registered.iter().any(|other| other == name) {
            let message = format!("the name {name} is in use: stop that node, or choose another name");
            return Err((Cause::NameInUse, message));
        }
        let advice = format!("use {name}@127.0.0.1, or --sname (shortnames)");
        let own_host = crate::short_host_name();
        let host = match host {
            "" if self.long => long_host_name(limit).await.ok_or_else(|| {
                (Cause::NoHost, format!("the name has no host, and no fully qualified one was found: {advice}"))
            })?,
            "" => own_host.clone(),
            host => host.to_owned(),
        };
        if self.long && !host.contains(['.', ':']) {
            return Err((Cause::MixedNames, format!("nodes cannot connect to a long name without dots: {advice}")));
        }
        // Erlang resolves its own host even if the system cannot.
        if host != own_host && !matches!(timeout(limit, tokio::net::lookup_host((host.clone(), 0))).await, Ok(Ok(_))) {
            return Err(problem(&ConnectError::NoHost { host }));
        }
        Ok(format!("{name}@{host} can be used"))
    }
}

/// Erlang has several sources for the domain, so it is asked. That node opens no port and writes no file.
async fn long_host_name(limit: Duration) -> Option<String> {
    let mut erl = tokio::process::Command::new("erl");
    erl.args(["-noshell", "-start_epmd", "false", "-dist_listen", "false", "-nocookie", "-name", "doctor"]);
    erl.args(["-eval", "io:put_chars(atom_to_list(node())), halt()"]).env("ERL_CRASH_DUMP_SECONDS", "0");
    let output = timeout(limit, erl.stdin(Stdio::null()).kill_on_drop(true).output()).await.ok()?.ok()?;
    let text = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    Some(text.rsplit_once('@')?.1.to_owned())
}
