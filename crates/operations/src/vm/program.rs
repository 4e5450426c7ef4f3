//! The settings of a VM's program.

use compute::{GuestFile, HealthCheck, Program, SecretUse};
use metadata::limits::VM_SECRETS_MAX;
use records::Encoding;
use rpc::OpError;
use schemars::JsonSchema;
use serde::Deserialize;

use super::settings::{must_be, set};
use crate::kv::bytes_of;

/// Of one argument or variable: Linux's `MAX_ARG_STRLEN`, without the closing zero.
const WORD_BYTES_MAX: usize = (128 << 10) - 1;
const PATH_BYTES_MAX: usize = 4_095;
const DURATION_MS_MAX: u64 = 24 * 3_600_000;
const HEALTH_MS_MIN: u64 = 100;

#[derive(Deserialize, JsonSchema)]
pub(super) struct ProgramSettings {
    /// The command with its arguments, in place of the image's.
    command: Option<Vec<String>>,
    /// The program that gets the command as its arguments, in place of the image's; empty for none.
    entrypoint: Option<String>,
    /// Environment variables, each `NAME=VALUE`.
    #[schemars(length(max = 1_024))]
    env: Option<Vec<String>>,
    /// Run the program as `USER[:GROUP]`, by name or number.
    #[schemars(length(min = 1, max = 255))]
    user: Option<String>,
    /// The program's working directory.
    workdir: Option<String>,
    /// Run the program as process 1, as s6-overlay and other init systems require.
    pid_1: Option<bool>,
    /// The guest's host name; by default the VM's name.
    #[schemars(length(min = 1, max = 64))]
    hostname: Option<String>,
    /// Further lines of its `/etc/hosts`, each `NAME=ADDRESS`.
    #[schemars(length(max = 256))]
    add_host: Option<Vec<String>>,
    /// The signal that asks the program to end; by default the image's, or TERM.
    stop_signal: Option<String>,
    /// How long it may take to end before it is killed; by default `10s`, and `60s` for a whole system.
    stop_grace: Option<String>,
    /// Files or folders to write into the guest before the program starts.
    #[schemars(length(max = 64))]
    files: Option<Vec<File>>,
    /// Secrets for the program: `NAME` becomes the file /run/secrets/NAME, `NAME:FILE` one there for all users,
    /// `VARIABLE=NAME` an environment variable.
    secret: Option<Vec<String>>,
    /// A shell command that succeeds while the program is healthy. An unhealthy program is ended as failed.
    /// `none` turns the image's check off.
    #[schemars(length(min = 1, max = 4_096))]
    health_cmd: Option<String>,
    /// Time between two health checks; by default `10s`.
    health_interval: Option<String>,
    /// How long a health check may take; by default `5s`.
    health_timeout: Option<String>,
    /// After how many failed checks in a row it is unhealthy; by default 3.
    #[schemars(range(min = 1, max = 1_000))]
    health_retries: Option<u32>,
    /// How long after the start failed checks do not count, unless one has succeeded; by default `30s`.
    health_start_period: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct File {
    /// Its absolute path in the guest.
    path: String,
    content: String,
    #[serde(default)]
    encoding: Encoding,
    /// Its permissions in octal; by default `644`.
    mode: Option<String>,
}

/// Docker's spellings work too: `NAME:ADDRESS`, and an address in brackets.
fn extra_host(text: &str) -> Result<(String, std::net::IpAddr), OpError> {
    let is_name = |name: &str| {
        (1..=253).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
    };
    let parts = text.split_once(['=', ':']).filter(|(name, _)| is_name(name));
    let host =
        parts.and_then(|(name, address)| Some((name.to_owned(), address.trim_matches(['[', ']', ' ']).parse().ok()?)));
    host.ok_or_else(|| must_be("add_host", "NAME=ADDRESS, such as db.internal=10.0.0.5", text))
}

impl ProgramSettings {
    /// The names of the secrets that it adds.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        self.secret.iter().flatten().map(|text| split_file(split_secret(text).1).0)
    }

    /// Variables, files and secrets are added to those that are there; everything else replaces.
    pub fn apply(self, program: &mut Program) -> Result<(), OpError> {
        self.check()?;
        self.apply_health(&mut program.health)?;
        set(&mut program.command, self.command);
        set(
            &mut program.entrypoint,
            self.entrypoint.map(|name| Some(if name.is_empty() { Vec::new() } else { vec![name] })),
        );
        set(&mut program.pid_1, self.pid_1.map(|wanted| wanted.then_some(true)));
        set(&mut program.hostname, self.hostname.map(Some));
        if let Some(hosts) = self.add_host {
            let hosts: Vec<_> = hosts.iter().map(|text| extra_host(text)).collect::<Result<_, _>>()?;
            program.extra_hosts = Some(hosts).filter(|hosts| !hosts.is_empty());
        }
        set(&mut program.user, self.user.map(Some));
        set(&mut program.workdir, self.workdir.map(Some));
        set(&mut program.stop_signal, self.stop_signal.map(|signal| Some(signal.to_uppercase())));
        set(&mut program.stop_grace_ms, duration("stop_grace", self.stop_grace.as_deref(), 0)?.map(Some));
        for variable in self.env.unwrap_or_default() {
            put(&mut program.env, variable, |variable| variable_name(variable));
        }
        for file in self.files.unwrap_or_default() {
            put(&mut program.files, file.checked()?, |file| &file.path);
        }
        for text in self.secret.unwrap_or_default() {
            add_secret(program.secrets.get_or_insert_default(), &text)?;
        }
        Ok(())
    }

    fn check(&self) -> Result<(), OpError> {
        let env = self.env.as_deref().unwrap_or_default();
        for (field, words) in [
            ("command", self.command.as_deref().unwrap_or_default()),
            ("env", env),
            ("entrypoint", self.entrypoint.as_slice()),
            ("user", self.user.as_slice()),
            ("workdir", self.workdir.as_slice()),
            ("health_cmd", self.health_cmd.as_slice()),
        ] {
            if words.iter().any(|word| word.contains('\0') || word.len() > WORD_BYTES_MAX) {
                return Err(OpError::field(field, "must have no zero bytes, and less than 128 KiB in one value"));
            }
        }
        if let Some(at) = env.iter().position(|variable| variable_name(variable).is_empty()) {
            return Err(OpError::field(format!("env[{at}]"), "must be NAME=VALUE"));
        }
        if let Some(path) = self.workdir.as_ref().filter(|path| !path.starts_with('/') || path.len() > PATH_BYTES_MAX) {
            return Err(must_be("workdir", "an absolute path", path));
        }
        if let Some(name) = self
            .hostname
            .as_ref()
            .filter(|name| !name.chars().all(|it| it.is_ascii_alphanumeric() || "-._".contains(it)))
        {
            return Err(must_be("hostname", "made of letters, digits, `-`, `_` and dots", name));
        }
        match self.stop_signal.as_ref().filter(|signal| !is_signal(signal)) {
            Some(signal) => Err(must_be("stop_signal", "a signal, such as TERM, SIGQUIT or 2", signal)),
            None => Ok(()),
        }
    }

    fn apply_health(&self, health: &mut Option<HealthCheck>) -> Result<(), OpError> {
        let interval = duration("health_interval", self.health_interval.as_deref(), HEALTH_MS_MIN)?;
        let timeout = duration("health_timeout", self.health_timeout.as_deref(), HEALTH_MS_MIN)?;
        let start_period = duration("health_start_period", self.health_start_period.as_deref(), 0)?;
        if health.is_none() && self.health_cmd.is_none() {
            return match interval.or(timeout).or(start_period).is_some() || self.health_retries.is_some() {
                true => Err(OpError::field("health_cmd", "is required with the other settings of a health check")),
                false => Ok(()),
            };
        }
        let usual = HealthCheck {
            command: String::new(),
            interval_ms: 10_000,
            timeout_ms: 5_000,
            retries: 3,
            start_period_ms: 30_000,
        };
        let check = health.get_or_insert(usual);
        set(&mut check.command, self.health_cmd.clone());
        set(&mut check.interval_ms, interval);
        set(&mut check.timeout_ms, timeout);
        set(&mut check.retries, self.health_retries);
        set(&mut check.start_period_ms, start_period);
        Ok(())
    }
}

impl File {
    fn checked(self) -> Result<GuestFile, OpError> {
        if !is_guest_path(&self.path) {
            return Err(must_be("files", "the absolute path of a file, without `..`", &self.path));
        }
        let given = self.mode.as_deref().unwrap_or("644");
        let mode = u32::from_str_radix(given, 8).ok().filter(|mode| *mode <= 0o7777);
        let mode = mode.ok_or_else(|| must_be("files", "given an octal mode such as 600", given))?;
        Ok(GuestFile { path: self.path, mode, content: bytes_of("files", self.content, self.encoding)?.into() })
    }
}

fn split_secret(text: &str) -> (Option<&str>, &str) {
    text.split_once('=').map_or((None, text), |(variable, name)| (Some(variable), name))
}

fn split_file(text: &str) -> (&str, Option<&str>) {
    text.split_once(':').map_or((text, None), |(name, file)| (name, Some(file)))
}

fn add_secret(secrets: &mut Vec<SecretUse>, text: &str) -> Result<(), OpError> {
    let (variable, name) = split_secret(text);
    let (name, file) = split_file(name);
    crate::common::check_secret_name("secret", name)?;
    file.map_or(Ok(()), |file| crate::common::check_secret_name("secret", file))?;
    if variable.is_some_and(|variable| variable.is_empty() || file.is_some() || variable.contains(char::is_control)) {
        return Err(OpError::field("secret", "must be NAME or VARIABLE=NAME"));
    }
    let new = SecretUse { name: name.to_owned(), variable: variable.map(str::to_owned), file: file.map(str::to_owned) };
    let same_place = |known: &SecretUse| {
        known.variable == new.variable
            && (variable.is_some() || known.file.as_ref().unwrap_or(&known.name) == file.unwrap_or(name))
    };
    match secrets.iter().position(same_place) {
        Some(at) => secrets[at] = new,
        None if secrets.len() < VM_SECRETS_MAX => secrets.push(new),
        None => return Err(OpError::field("secret", format!("can name at most {VM_SECRETS_MAX} secrets for one VM"))),
    }
    Ok(())
}

/// Whether it is an absolute path below the root, in its shortest form.
pub(super) fn is_guest_path(path: &str) -> bool {
    let is_name = |name: &str| !matches!(name, "" | "." | "..") && name.len() <= 255 && !name.contains('\0');
    path.len() <= PATH_BYTES_MAX && path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_name))
}

/// Empty unless it is `NAME=VALUE`.
pub(super) fn variable_name(variable: &str) -> &str {
    variable.split_once('=').map_or("", |(name, _)| name)
}

/// Replaces the item of the same key where it stands, so that repeating an update changes nothing.
fn put<T>(list: &mut Vec<T>, item: T, key: fn(&T) -> &str) {
    match list.iter_mut().find(|known| key(known) == key(&item)) {
        Some(known) => *known = item,
        None => list.push(item),
    }
}

fn is_signal(text: &str) -> bool {
    guest_protocol::signal_number(text).is_some_and(|number| number > 0)
}

pub(crate) fn duration(field: &str, text: Option<&str>, least_ms: u64) -> Result<Option<u64>, OpError> {
    let Some(text) = text else { return Ok(None) };
    let ms = if text == "0" { Some(0) } else { rpc::parse_time(text) };
    match ms.filter(|ms| (least_ms..=DURATION_MS_MAX).contains(ms)) {
        None => Err(must_be(field, &format!("a time with its unit, from {least_ms}ms to 24h"), text)),
        ms => Ok(ms),
    }
}
