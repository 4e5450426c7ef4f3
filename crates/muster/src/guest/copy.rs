//! `muster vm cp`: the guest agent packs or unpacks as an ordinary command, and this process does the opposite.

use std::io::{self, BufReader, BufWriter};
use std::path::Path;

use anyhow::{Context, anyhow, bail, ensure};
use clap::ArgMatches;
use frontends::render::Format;
use guest_protocol::AGENT_COMMAND;
use guest_protocol::limits::CHUNK_BYTES_MAX;
use rpc::human::one_line;
use serde_json::json;

use super::api::Api;
use super::events::Events;
use super::process::{Collected, Process};
use crate::activity::Activity;
use crate::requests::CommandStartAs;
use crate::{remote, terminal};

type Transfer = fn(&Process, &str, &str, &str) -> anyhow::Result<()>;

pub(super) fn run(api: &Api, args: &ArgMatches) -> anyhow::Result<()> {
    let [source, target] = ["source", "target"].map(|name| args.get_one::<String>(name).map_or("", String::as_str));
    let (vm, transfer, from, to) = match (in_guest(source), in_guest(target)) {
        (None, Some((vm, path))) => (vm, upload as Transfer, source, path),
        (Some((vm, path)), None) => (vm, download as Transfer, path, target),
        _ => bail!(terminal::misuse("exactly one path must be VM:PATH; begin a local one with ./ if it has a colon")),
    };
    let process = Process::new(api, vm)?;
    let (copier, from, to) = (process.clone(), from.to_owned(), to.to_owned());
    let user = args.get_one::<String>("user").cloned().unwrap_or_else(|| "0".to_owned());
    let interrupted = Events::catch()?.interruptible(move || transfer(&copier, &from, &to, &user));
    process.close();
    ensure!(interrupted?.is_none(), "the copy was interrupted and is incomplete");
    match remote::format(args) {
        Format::Human => Ok(()),
        format => crate::output::print_item(format, &json!({ "source": source, "target": target })),
    }
}

fn in_guest(text: &str) -> Option<(&str, &str)> {
    let (vm, path) = text.split_once(':').filter(|(vm, _)| metadata::valid_vm_name(vm).is_ok())?;
    Some((vm, if path.is_empty() { "." } else { path }))
}

fn upload(process: &Process, source: &str, target: &str, user: &str) -> anyhow::Result<()> {
    std::fs::metadata(source).with_context(|| format!("cannot read {source}"))?;
    let command = [AGENT_COMMAND, "unpack", target, filecopy::name_of(source)];
    process.call(&CommandStartAs { process: process.id(), command: &command, user })?;
    let ((reader, writer), feeder) = (io::pipe()?, process.clone());
    std::thread::spawn(move || feeder.feed(reader));
    let activity = Activity::start("copying");
    let packed =
        filecopy::pack(Path::new(source), BufWriter::with_capacity(CHUNK_BYTES_MAX, activity.counting(writer)));
    drop(activity);
    match packed {
        Ok(skipped) => {
            skipped.iter().for_each(|path| terminal::complain(&format!("skipped the special file {}", path.display())))
        }
        // The guest says why.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        Err(error) => return Err(error.into()),
    }
    finish(process, io::sink())
}

fn download(process: &Process, source: &str, target: &str, user: &str) -> anyhow::Result<()> {
    process.call(&CommandStartAs { process: process.id(), command: &[AGENT_COMMAND, "pack", source], user })?;
    let ((reader, writer), fetcher) = (io::pipe()?, process.clone());
    let activity = Activity::start("copying");
    let writer = activity.counting(writer);
    let fetching = std::thread::spawn(move || finish(&fetcher, writer));
    let mut reader = BufReader::with_capacity(CHUNK_BYTES_MAX, reader);
    let unpacked = filecopy::unpack(&mut reader, Path::new(target), filecopy::name_of(source))
        .and_then(|()| io::copy(&mut reader, &mut io::sink()));
    drop(reader);
    match fetching.join().map_err(|_| anyhow!("the download panicked"))? {
        // A broken pipe only follows from a failure to unpack.
        Err(error) if !error.is::<io::Error>() => Err(error),
        _ => unpacked.map(drop).map_err(|error| anyhow!(one_line(&error.to_string()))),
    }
}

fn finish(process: &Process, mut stdout: impl io::Write) -> anyhow::Result<()> {
    let mut said = Collected::default();
    let code = process.drain(&mut stdout, &mut said)?;
    ensure!(code == 0, "the copy failed in the VM (exit code {code}): {}", one_line(said.text().trim()));
    said.text().lines().for_each(|line| terminal::complain(&one_line(line)));
    Ok(())
}
