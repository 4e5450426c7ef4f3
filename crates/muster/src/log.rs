//! `muster log inspect`: prints and checks the log of a node that does not run.

use std::io::IsTerminal;
use std::path::PathBuf;

use anyhow::bail;
use base::{ErrorCode, GroupId};
use clap::ArgMatches;
use frontends::render::{self, Format, Items};
use node::inspect::{LogInspection, LogReport, RecordKind, RecordReport, ReplicaReport, ShareReport};
use rpc::OpError;
use rpc::human::{self, table};
use serde_json::{Value, json};

use crate::{remote, terminal};

/// What is printed is handed over in pieces of this size.
const PRINTED_AT_ONCE: usize = 64 << 10;
/// The table names so many partitions of a kept segment.
const OWNERS_MAX: usize = 3;

/// `muster log inspect DIR [--records GROUP]`.
pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let Some(("inspect", args)) = args.subcommand() else { bail!("`muster log` has only `inspect`") };
    let Some(dir) = args.get_one::<PathBuf>("dir") else { bail!("DIR is needed") };
    let format = remote::format(args);
    let log = LogInspection::open(dir)?;
    match args.get_one::<String>("records") {
        Some(of) => print_records(&log, of, format),
        None => print_report(&log, format),
    }
}

fn print_report(log: &LogInspection, format: Format) -> anyhow::Result<()> {
    let shows_progress = std::io::stderr().is_terminal();
    let report = log.report(|what| {
        if shows_progress {
            eprint!("\r\x1b[Kreading {what}");
        }
    });
    if shows_progress {
        eprint!("\r\x1b[K");
    }
    let report = report?;
    terminal::print(match format {
        Format::Json => serde_json::to_string_pretty(&report)?,
        Format::Human => describe(&report),
        _ => render::document(&serde_json::to_value(&report)?, format),
    })?;
    let Some(problem) = report.problem else { return Ok(()) };
    let hint = "Start the node: it repairs damaged records from other replicas. If it does not start and other nodes have \
                the data, remove this one and let it join again with an empty data directory; keep its `volumes/`. \
                `--records GROUP` prints what can still be read of a group";
    Err(OpError::new(ErrorCode::Corrupt, format!("the log is damaged: {problem}")).hint(hint).into())
}

fn describe(report: &LogReport) -> String {
    let mut files = Vec::new();
    for file in &report.files {
        let mut used = String::new();
        let mut records = String::new();
        if let Some(segment) = &file.segment {
            used = size(segment.used_bytes);
            records = span(segment.first_lsn, segment.last_lsn);
            for at in &segment.unreadable_at {
                records.push_str(&format!(", unreadable at byte {at}"));
            }
        }
        if !file.shares.is_empty() {
            used = size(file.shares.iter().map(|share| share.bytes).sum());
            records = owners(&file.shares);
        }
        files.push(vec![file.file.clone(), size(file.bytes), used, records]);
    }
    let mut text = format!("{}\n\n{}", report.journal, table(&["FILE", "SIZE", "USED", "RECORDS"], &files));
    if !report.replicas.is_empty() {
        let header = ["NAME", "GROUP", "REPLICA", "ENTRIES", "COMMITTED", "SIZE", "CHECKPOINT", "OFFSETS"];
        text.push_str(&format!("\n\n{}", table(&header, &report.replicas.iter().map(row).collect::<Vec<_>>())));
    }
    if report.sound {
        text.push_str("\n\nThe log is sound.");
    }
    text
}

fn owners(shares: &[ShareReport]) -> String {
    let names: Vec<_> = shares.iter().take(OWNERS_MAX).map(|it| it.name.as_deref().unwrap_or("(deleted)")).collect();
    match shares.len() - names.len() {
        0 => format!("of {}", names.join(", ")),
        more => format!("of {} and {more} more", names.join(", ")),
    }
}

fn row(replica: &ReplicaReport) -> Vec<String> {
    let checkpoint = match replica.checkpoint_bytes {
        0 => String::new(),
        bytes => format!("{} ({})", replica.checkpoint_index, size(bytes)),
    };
    vec![
        replica.name.clone().unwrap_or_else(|| "(deleted)".into()),
        replica.group.to_string(),
        replica.replica.to_string(),
        span(replica.first_index, replica.last_index),
        replica.committed.to_string(),
        size(replica.entry_bytes),
        checkpoint,
        replica.first_offset.zip(replica.next_offset).map(|(first, next)| offsets(first, next)).unwrap_or_default(),
    ]
}

fn size(bytes: u64) -> String {
    human::bytes(usize::try_from(bytes).unwrap_or(usize::MAX))
}

fn span(first: u64, last: u64) -> String {
    if last < first { "none".into() } else { format!("{first} to {last}") }
}

fn offsets(first: i64, next: i64) -> String {
    if next <= first { format!("none, next {next}") } else { format!("{first} to {}", next - 1) }
}

fn print_records(log: &LogInspection, of: &str, format: Format) -> anyhow::Result<()> {
    let names = log.names();
    let group = match of {
        "all" => None,
        number if number.parse::<u64>().is_ok() => number.parse().ok().map(GroupId),
        name => {
            let unknown =
                format!("the log knows no {name}: name __meta, TOPIC/PARTITION, the number of a group, or all");
            let (group, _) = names.iter().find(|(_, known)| *known == name).ok_or_else(|| terminal::misuse(unknown))?;
            Some(*group)
        }
    };
    let (mut text, mut items) = (String::new(), Items::default());
    let mut outcome = Ok(());
    let read = log.records(&names, group, |record| {
        match format {
            Format::Json => text.push_str(&serde_json::to_string(&record).unwrap_or_default()),
            Format::Human => text.push_str(&line(&record)),
            _ => text.push_str(&items.render(&Value::Null, &json!(record), format)),
        }
        text.push('\n');
        if text.len() >= PRINTED_AT_ONCE && outcome.is_ok() {
            outcome = terminal::write(text.as_bytes());
            text.clear();
        }
    });
    outcome?;
    terminal::write(text.as_bytes())?;
    Ok(read?)
}

fn line(record: &RecordReport) -> String {
    let group = record.group.map(|group| format!("group {group}"));
    let name = record.name.clone().or(group).unwrap_or_default();
    let place = record.lsn.map_or_else(|| record.file.clone(), |lsn| lsn.to_string());
    let what = match &record.content {
        RecordKind::Noop { index, term } => format!("entry {index}, term {term}: a leader begins"),
        RecordKind::Membership { index, term } => format!("entry {index}, term {term}: members change"),
        RecordKind::Command { index, term, command, bytes } => {
            format!("entry {index}, term {term}: {command}, {}", size(*bytes as u64))
        }
        RecordKind::Batch { index, term, first_offset, last_offset, bytes } => {
            format!("entry {index}, term {term}: offsets {first_offset} to {last_offset}, {}", size(*bytes as u64))
        }
        RecordKind::HardState { term, vote, committed } => {
            format!("term {term}, vote for {vote}, committed up to {committed}")
        }
        RecordKind::Checkpoint { index, term, bytes } => {
            format!("checkpoint at {index}, term {term}, {}", size(*bytes))
        }
        RecordKind::Replica { replica, first_index, last_index } => {
            format!("replica {replica} with entries {}", span(*first_index, *last_index))
        }
        RecordKind::Removed => "removed".into(),
        RecordKind::Unknown => "cannot be read by this version".into(),
        RecordKind::Missing { records } => {
            let at = record.offset.unwrap_or_default();
            return format!("{place}  {records} records cannot be read, {} from byte {at} on", record.file);
        }
    };
    format!("{place}  {name}  {what}")
}
