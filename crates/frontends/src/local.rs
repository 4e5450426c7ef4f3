//! Input that the command line takes from the caller's files and environment. A node never opens a path that a call names,
//! except the backup store of an administrator.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, stdin};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use clap::{Arg, ArgAction};
use rpc::{Local, Spec};
use serde_json::{Value, json};
use textfiles::files;
use textfiles::limits::TEXT_FILE_BYTES_MAX;

/// The id of `--env-file`, which has no field of its own.
pub(crate) const ENV_FILE: &str = "env_file";
/// No VM takes more, and a device may never end.
const FILE_BYTES_MAX: u64 = 256 << 10;
const BINARY_BYTES_MAX: u64 = 2 << 20;
const FILES_MAX: usize = 64;

/// Why a flag's value cannot be taken from this machine. The text continues a sentence that begins with the flag.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LocalError {
    #[error("cannot read {path}: {error}")]
    Unreadable { path: String, error: io::Error },
    #[error("cannot use {path}: it is larger than {} KiB", bytes_max >> 10)]
    TooLarge { path: String, bytes_max: u64 },
    #[error("cannot use {path}: {error}")]
    NotText { path: String, error: io::Error },
    #[error("cannot use {path}: it is empty")]
    Empty { path: String },
    #[error(
        "cannot use {path}: line {line} is not NAME=VALUE, or lacks a closing quote; pass several lines with --env"
    )]
    MalformedVariable { path: String, line: usize },
    #[error("names {name:?}, which is not set here; give NAME=VALUE")]
    UnsetVariable { name: String },
    #[error("must be LOCAL:PATH[:MODE], such as app.conf:/etc/app.conf, is {given:?}")]
    MalformedFile { given: String },
    #[error("takes at most {FILES_MAX} files; put more into an image or a volume")]
    TooManyFiles,
    #[error("needs a time zone, but TZ={name:?} is unknown")]
    UnknownTimeZone { name: String },
}

pub(crate) fn of(spec: &Spec, field: &str) -> Option<Local> {
    spec.local.iter().find(|(name, _)| *name == field).map(|(_, how)| *how)
}

/// The flags for a field whose plain flag would be `arg`.
pub(crate) fn arguments(how: Local, arg: Arg) -> Vec<Arg> {
    match how {
        Local::Time => vec![arg.value_name("TIME")],
        Local::Text | Local::Secret | Local::Binary => vec![arg.value_name("FILE")],
        Local::Files => vec![arg.value_name("LOCAL:PATH[:MODE]")],
        Local::Environment => {
            let file = Arg::new(ENV_FILE).long("env-file").value_name("FILE").action(ArgAction::Append);
            vec![arg.value_name("NAME[=VALUE]"), file.help("Read environment variables from a file, one per line")]
        }
    }
}

/// The field's value, if anything was given.
pub(crate) fn value(how: Local, given: &[String]) -> Result<Option<Value>, LocalError> {
    let items: Vec<Value> = match how {
        Local::Time => return given.first().map(|time| crate::local_time::complete(time).map(Value::from)).transpose(),
        Local::Text => return given.first().map(|path| lines(path).map(Value::from)).transpose(),
        Local::Secret => return given.first().map(|path| secret(path).map(Value::from)).transpose(),
        Local::Binary => {
            return given
                .first()
                .map(|path| Ok(data_encoding::BASE64.encode(&read(path, BINARY_BYTES_MAX)?.0).into()))
                .transpose();
        }
        Local::Files => {
            let mut files = Vec::new();
            given.iter().try_for_each(|given| add_given(given, &mut files))?;
            files
        }
        Local::Environment => given.iter().map(|variable| with_value(variable)).collect::<Result<_, _>>()?,
    };
    Ok((!items.is_empty()).then(|| items.into()))
}

/// The variables of env files, as `--env` takes them.
pub(crate) fn read_env_files(paths: &[String]) -> Result<Vec<String>, LocalError> {
    let mut all = Vec::new();
    for path in paths {
        let malformed = |line| LocalError::MalformedVariable { path: path.clone(), line };
        all.extend(variables(&lines(path)?).map_err(malformed)?);
    }
    Ok(all)
}

fn with_value(variable: &str) -> Result<Value, LocalError> {
    if variable.contains('=') {
        return Ok(variable.into());
    }
    let value = std::env::var(variable).map_err(|_| LocalError::UnsetVariable { name: variable.into() })?;
    Ok(format!("{variable}={value}").into())
}

/// The variables in a file, or the number of the first line that is none. Quotes around a value and a comment after it are
/// dropped, and nothing is expanded.
fn variables(text: &str) -> Result<Vec<String>, usize> {
    // Files that were joined with `cat` have byte order marks in the middle.
    let lines = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim());
    let lines = (1..).zip(lines).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    lines.map(|(number, line)| variable(line.strip_prefix("export ").unwrap_or(line)).ok_or(number)).collect()
}

fn variable(line: &str) -> Option<String> {
    let bare = line.match_indices('#').map(|(at, _)| &line[..at]).find(|before| before.ends_with(char::is_whitespace));
    let bare = bare.unwrap_or(line).trim_end();
    let (name, value) = bare.split_once('=').map_or((bare, None), |(name, value)| (name, Some(value.trim_start())));
    let name = Some(name.trim()).filter(|name| !name.is_empty() && !name.contains(char::is_whitespace))?;
    let Some(value) = value else { return Some(name.to_owned()) };
    let value = match value.chars().next() {
        Some(quote @ ('"' | '\'')) => {
            let rest = &line[bare.len() - value.len() + 1..];
            let closes = |at: &usize| at + 1 == rest.len() || is_comment(&rest[at + 1..]);
            &rest[..rest.match_indices(quote).map(|(at, _)| at).find(closes)?]
        }
        _ => value,
    };
    Some(format!("{name}={value}"))
}

/// Whether the rest of a line is a comment. As in a shell, a `#` inside a word begins none.
fn is_comment(rest: &str) -> bool {
    rest.starts_with(char::is_whitespace) && rest.trim_start().starts_with('#')
}

fn add_given(given: &str, files: &mut Vec<Value>) -> Result<(), LocalError> {
    let Some((local, target)) = given.rsplit_once(":/") else {
        return Err(LocalError::MalformedFile { given: given.into() });
    };
    let (path, mode) = target.rsplit_once(':').map_or((target, None), |(path, mode)| (path, Some(mode)));
    add_file(local, &format!("/{path}"), mode, files)
}

/// Adds a file, or those in a folder. Links are followed; the kernel's limit on them ends a circle.
fn add_file(local: &str, path: &str, mode: Option<&str>, files: &mut Vec<Value>) -> Result<(), LocalError> {
    let unreadable = |error| LocalError::Unreadable { path: local.into(), error };
    if Path::new(local).is_dir() {
        let names =
            fs::read_dir(local).map_err(unreadable)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        for name in names.collect::<io::Result<BTreeSet<_>>>().map_err(unreadable)? {
            let inner = format!("{local}/{name}");
            // Opening a pipe would wait for a writer.
            if fs::metadata(&inner).is_ok_and(|it| !it.is_file() && !it.is_dir()) {
                continue;
            }
            add_file(&inner, &format!("{}/{name}", path.trim_end_matches('/')), mode, files)?;
        }
        return Ok(());
    }
    if files.len() == FILES_MAX {
        return Err(LocalError::TooManyFiles);
    }
    let (content, local_mode) = read(local, FILE_BYTES_MAX)?;
    // A private mode would hide the file from other users in the guest.
    let mode = mode.unwrap_or(if local_mode & 0o100 == 0 { "644" } else { "755" });
    let content = data_encoding::BASE64.encode(&content);
    files.push(json!({ "path": path, "mode": mode, "content": content, "encoding": "base64" }));
    Ok(())
}

fn text(path: &str) -> Result<String, LocalError> {
    files::text(&read(path, TEXT_FILE_BYTES_MAX)?.0).map_err(|error| LocalError::NotText { path: path.into(), error })
}

/// Text in which every line ends in LF.
pub(crate) fn lines(path: &str) -> Result<String, LocalError> {
    Ok(text(path)?.replace('\r', "\n"))
}

/// Text without its last line ends. A CR inside stays: a passphrase must keep opening what it has encrypted.
fn secret(path: &str) -> Result<String, LocalError> {
    match text(path)?.trim_end_matches(['\r', '\n']) {
        "" => Err(LocalError::Empty { path: path.into() }),
        secret => Ok(secret.to_owned()),
    }
}

/// Content and mode. `-` is standard input.
fn read(path: &str, bytes_max: u64) -> Result<(Vec<u8>, u32), LocalError> {
    let opened = if path == "-" { stdin().as_fd().try_clone_to_owned().map(File::from) } else { File::open(path) };
    let read =
        opened.and_then(|file| Ok((files::read_at_most(&file, bytes_max)?, file.metadata()?.permissions().mode())));
    read.map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => LocalError::TooLarge { path: path.into(), bytes_max },
        _ => LocalError::Unreadable { path: path.into(), error },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(given: &str) -> Result<Value, LocalError> {
        Ok(value(Local::Files, &[given.to_owned()])?.unwrap()[0].take())
    }

    #[test]
    fn environment_files_are_read_as_people_write_them() {
        let text = "# comment\r\n\r\nA=1\r\n export B = \" two \"\nC='$x'\nD=\nE=a=b#c\nHOME";
        assert_eq!(variables(text).unwrap(), ["A=1", "B= two ", "C=$x", "D=", "E=a=b#c", "HOME"]);
        let noted = "A=x  # note\nB=#fff\nC= # none\nD='a # b'\t# it's 'd'\nHOME # a=b\n\u{feff}E=\"a\"#b\"";
        assert_eq!(variables(noted).unwrap(), ["A=x", "B=#fff", "C=", "D=a # b", "HOME", "E=a\"#b"]);
        for wrong in ["=1", "two words", "A=\"open", "A='"] {
            assert_eq!(variables(&format!("A=1\n\n{wrong}")), Err(3), "{wrong}");
        }
    }

    #[test]
    fn files_that_cannot_be_used_are_named() {
        for (given, says) in [
            ("app.conf", "must be LOCAL:PATH"),
            ("/no/such:/a", "cannot read /no/such"),
            ("/dev/null/x:/a", "cannot read /dev/null/x"),
            ("/dev/zero:/a", "cannot use /dev/zero: it is larger than 256 KiB"),
        ] {
            assert!(file(given).unwrap_err().to_string().starts_with(says), "{given}");
        }
        assert_eq!(file("/dev/null:/a:600").unwrap()["mode"], "600");
    }

    #[test]
    fn a_folder_gives_its_files_and_a_circle_of_links_ends() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("deep")).unwrap();
        fs::write(folder.path().join("deep/a"), "").unwrap();
        let given = format!("{}:/srv/", folder.path().display());
        assert_eq!(file(&given).unwrap()["path"], "/srv/deep/a");
        std::os::unix::fs::symlink(".", folder.path().join("again")).unwrap();
        assert!(file(&given).is_err());
    }
}
