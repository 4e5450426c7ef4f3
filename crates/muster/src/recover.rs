//! `muster recover`: reports what a survivor of a lost majority has and, if told to, makes it the whole cluster.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use base::ClusterVersion;
use clap::ArgMatches;
use frontends::render::Format;
use itertools::Itertools;
use node::recover::{Comparison, MemberReport, PartitionReport, Recovered, Report, compare, inspect};
use serde_json::json;

use crate::activity::during;
use crate::{output, remote, terminal};

/// `muster recover --data-dir DIR [--yes]`.
pub(crate) fn run(args: &ArgMatches) -> anyhow::Result<()> {
    let Some(data_dir) = args.get_one::<PathBuf>("data-dir") else { bail!("--data-dir DIR is needed") };
    let others: Vec<Report> =
        args.get_many::<PathBuf>("others").into_iter().flatten().map(read).collect::<Result<_, _>>()?;
    let format = remote::format(args);
    let found = during("reading the log", || inspect(data_dir))?;
    let report = found.report();
    let compared = compare(&report, &others);
    if let Some(shortened) = &report.shortened {
        terminal::complain(&format!("warning: {shortened}; a recovery goes on without them"));
    }
    if !args.get_flag("yes") {
        let objections = json!({ "refused_because": compared.refusals, "others_have_more": compared.warnings });
        let mut value = serde_json::to_value(&report)?;
        if !others.is_empty() {
            value = terminal::merged(value, objections);
        }
        return output::print_result(format, &value, describe(&report, &compared));
    }
    if !compared.refusals.is_empty() {
        bail!("nothing was changed: {}", compared.refusals.join("; "));
    }
    if report.recovered {
        return tell_of_earlier(&report, data_dir, format);
    }
    for warning in &compared.warnings {
        terminal::complain(&format!("warning: {warning}"));
    }
    let done = during("writing the new log", || found.recover())?;
    tell_of(&done, &report, data_dir, format)
}

/// What was done, which nodes were removed, and what is next.
fn tell_of(done: &Recovered, report: &Report, data_dir: &Path, format: Format) -> anyhow::Result<()> {
    let lost: Vec<String> = report.lost().map(name).collect();
    let gone: Vec<&MemberReport> = report.others().collect();
    let fields = json!({
        "incarnation": done.incarnation, "recovery": done.recovery, "old_journal": done.old_journal,
        "nodes_removed": gone.len(), "nodes_lost": gone, "partitions_lost": lost,
        "vms_stopped": report.vms_elsewhere, "tokens_revoked": report.tokens,
        "group_coordinators_lost": report.group_coordinators_elsewhere,
        "unusable_images": done.unusable_images.iter().map(|(volume, path)| json!({ "volume": volume, "path": path })).collect::<Vec<_>>(),
    });
    let mut text = format!(
        "Node {} ({}) is the whole cluster now: incarnation {}, recovery {}.\n",
        report.node, report.name, done.incarnation, done.recovery
    );
    if !gone.is_empty() {
        text.push_str("\nRemoved for good; their data will be refused if they come back:\n");
        gone.iter().for_each(|member| text.push_str(&format!("  {}\n", called(member))));
    }
    text.push_str("\nLost:\n");
    text.extend(lost.iter().map(|partition| format!("  partition {partition}: it starts again empty\n")));
    text.push_str(&lost_positions(report));
    if !done.unusable_images.is_empty() {
        text.push_str("\nThese replicas of volumes or their snapshots are inconsistent, but may be the last copies. Save them before you delete the old journal:\n");
        done.unusable_images
            .iter()
            .for_each(|(volume, path)| text.push_str(&format!("  {volume}: {}\n", path.display())));
    }
    text.push_str(&format!(
        "\nNext:\n  Start this node as before: {} up --data-dir {} ..., or with the package: sudo systemctl start muster\n  \
         Do not recover another survivor: it would become a second cluster with the same id\n  \
         Delete the data directories of all other nodes and let them join with new tokens\n  \
         Start the VMs that ran on other nodes once they are certain to be gone there: muster vm start NAME\n  \
         Delete the old journal when it is no longer needed: {}",
        terminal::program(),
        data_dir.display(),
        done.old_journal.display()
    ));
    terminal::tell(format, "recovered", fields, text)
}

/// Nothing is to be done: it was done before.
fn tell_of_earlier(report: &Report, data_dir: &Path, format: Format) -> anyhow::Result<()> {
    let fields = json!({ "incarnation": report.incarnation, "recovery": report.recovery });
    let text = format!(
        "{}. Nothing was changed.\n\nNext:\n  Start this node if it is not running: {} up --data-dir {} ...\n  \
         Delete the data directories of all other nodes and let them join with new tokens",
        earlier(report),
        terminal::program(),
        data_dir.display()
    );
    terminal::tell(format, "recovered_already", fields, text)
}

/// That it was recovered before, in a sentence without its end.
fn earlier(report: &Report) -> String {
    let Report { node, name, incarnation, .. } = report;
    let recovery = report.recovery.as_ref().map(|recovery| format!(" (recovery {recovery})")).unwrap_or_default();
    format!(
        "Node {node} ({name}) was recovered already: it is the whole cluster, incarnation {incarnation}{recovery}, and no other \
         node has joined since"
    )
}

/// Another survivor's report, as `--output json` prints it.
pub(crate) fn read(path: &PathBuf) -> anyhow::Result<Report> {
    let text = std::fs::File::open(path)
        .and_then(|file| textfiles::files::read_at_most(file, frontends::limits::RECOVERY_REPORT_BYTES_MAX))
        .and_then(|bytes| textfiles::files::text(&bytes))
        .with_context(|| format!("cannot read {}", path.display()))?;
    let what = "is not a report: make one on the other survivor with `muster recover --data-dir DIR --output json`";
    serde_json::from_str(&text).with_context(|| format!("{} {what}", path.display()))
}

fn name(partition: &PartitionReport) -> String {
    format!("{}/{}", partition.topic, partition.partition)
}

/// A node with its id, name and addresses.
fn called(member: &MemberReport) -> String {
    let at = if member.addresses.is_empty() { String::new() } else { format!(" at {}", member.addresses.join(", ")) };
    format!("node {} ({}){at}", member.node, member.name)
}

/// The report for people: what is here, what would be lost, and what speaks against a recovery.
fn describe(report: &Report, compared: &Comparison) -> String {
    let mut text = here(report);
    if report.recovered {
        text.push_str(&format!("\n{}.\n", earlier(report)));
    } else {
        text.push_str(&losses(report));
    }
    for warning in &compared.warnings {
        text.push_str(&format!("\nANOTHER SURVIVOR HAS MORE: {warning}\n"));
    }
    for refusal in &compared.refusals {
        text.push_str(&format!("\nDO NOT RECOVER HERE: {refusal}\n"));
    }
    text.push_str("\nNothing was changed. ");
    text.push_str(if report.recovered {
        "There is nothing to recover: start the node"
    } else {
        "If a majority of the voters is gone for good, recover the survivor that has the most\n(compare them with --others), and \
         only that one: run the same command with --yes"
    });
    text
}

/// What is on this node.
fn here(report: &Report) -> String {
    let line = |member: &MemberReport| {
        let role = if member.voter { "voter" } else { "learner" };
        let here = if member.node == report.node { ", this node" } else { "" };
        format!("  {}: {role}{here}", called(member))
    };
    let meta = &report.meta;
    let recovery = report.recovery.as_ref().map(|recovery| format!(" of recovery {recovery}")).unwrap_or_default();
    let mut text = format!(
        "cluster {}, incarnation {}{recovery}\nnode {} ({}) in {}\n\nThe log of __meta ends at term {}, index {}; known to be \
         committed: {}\nKnown members:\n{}\n\nPartitions on this node:\n",
        report.cluster,
        report.incarnation,
        report.node,
        report.name,
        report.data_dir,
        meta.last_term,
        meta.last_index,
        meta.commit,
        report.members.iter().map(line).join("\n")
    );
    for partition in &report.partitions {
        if let Some(here) = &partition.here {
            let behind = if here.voter { "" } else { " (a learner: much may be missing)" };
            let (term, index) = (here.log.last_term, here.log.last_index);
            let line =
                format!("  {}: {} records up to term {term}, index {index}{behind}\n", name(partition), here.records);
            text.push_str(&line);
        }
    }
    text
}

/// Two lines about the groups whose positions may be lost. Their names are lost too.
fn lost_positions(report: &Report) -> String {
    let lost = report.group_coordinators_elsewhere.len();
    let all = lost + report.group_coordinators_here.len();
    let whose = match lost {
        0 => "whose commits had not reached this node".to_owned(),
        _ => format!("of {lost} of {all} coordinators, and those whose commits had not reached this node"),
    };
    let fate = if report.cluster_version >= ClusterVersion::V6.0 {
        "begins again at the oldest record"
    } else {
        "may begin at the end, and skip its backlog (a queue needs share.auto.offset.reset=earliest)"
    };
    format!(
        "  the positions of the groups, queues and jobs {whose}: each that has none {fate}\n  \
         To choose where a group or a job goes on, use `muster group reset` before its consumers start; do not reset \
         a queue\n"
    )
}

/// What a recovery would lose.
fn losses(report: &Report) -> String {
    let mut text = "\nA recovery here loses for good:\n".to_owned();
    text.push_str("  everything that was acknowledged but had not reached this node\n");
    for other in report.others() {
        text.push_str(&format!("  {}: it is removed, with everything that only it has\n", called(other)));
    }
    for lost in report.lost() {
        text.push_str(&format!("  partition {}: it has no replica here and starts again empty\n", name(lost)));
    }
    text.push_str(&lost_positions(report));
    for volume in &report.volumes_elsewhere {
        text.push_str(&format!("  volume {volume}: it has no usable copy here; its files on other nodes stay\n"));
    }
    for vm in &report.vms_elsewhere {
        text.push_str(&format!("  VM {vm}: it ran on another node and stays stopped until `muster vm start {vm}`\n"));
    }
    if report.tokens > 0 {
        text.push_str(&format!("  {} join tokens\n", report.tokens));
    }
    text
}
