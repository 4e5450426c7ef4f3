//! Runs the commands in README.md, docs/guides and docs/operate as they are written, in the order of the page.
//!
//! Each page gets an empty folder and a network of its own, with the default ports free and the addresses 127.0.0.1 and
//! 10.0.0.1. The host is called `node1`, and `muster` is on the `PATH`. How to write a page:
//!
//! - An `sh` block contains commands. Each must succeed.
//! - A `console` block contains commands after `$ `, each followed by its output. Numbers, times, ids and the width of
//!   columns may differ, and `...` stands for anything. If the output has `error: `, the command must fail, otherwise it
//!   must succeed. `^C` at the end stands for Ctrl-C, pressed once the output above it has appeared.
//! - Any other block whose first line is a comment with a file name, such as `# notes.py`, is saved as that file.
//! - `<!-- test: background TEXT -->` before a block: the command keeps running. The page continues once the command has
//!   printed TEXT, or what a `console` block shows. Ctrl-C ends it at the end of the page, or before the next such
//!   command.
//! - `<!-- test: skip REASON -->` before a block: it is not run.
//! - `make TARGET` is only looked up in the Makefile.
//!
//! `UPDATE=1 cargo test -p testkit manual -- --include-ignored` replaces output that differs. Output with `...` is left to
//! you, and reported.

mod output;
mod page;
mod terminal;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::{Folder, guest_image, muster_binary, rerun_in_own_network, run, wait_until};

use self::output::is_as_shown;
use self::page::{Command, End, Step};
use self::terminal::Terminal;

/// How long a command may take: a VM may boot in it, on a machine that does other things.
const LIMIT: Duration = Duration::from_secs(90);
/// Commands that only look. If the output is not yet what the page shows, a reader looks again, and so does the test.
const LOOKS: &[&str] = &[
    " status",
    " list",
    " inspect",
    " describe",
    " -C",
    "muster doctor",
    "muster top ",
    "muster ps",
    "muster tree",
    "muster sql",
];
/// For so long.
const LOOKED_FOR: Duration = Duration::from_secs(60);
/// The same with `UPDATE`, where the output often differs for good.
const LOOKED_FOR_IN_UPDATE: Duration = Duration::from_secs(3);
/// An address that is not loopback, for pages about clients on other machines.
const OTHER_ADDRESS: &str = "10.0.0.1/32";
/// Replaces the temporary folder in the output.
const HOME: &str = "/home/me";
/// Exit status of a shell whose command was ended by Ctrl-C.
const INTERRUPTED: i32 = 130;
/// Lines that begin like this tell how full or how slow the machine is, which has nothing to do with a page.
const OF_THIS_MACHINE: [&str; 3] =
    ["alert (warning): the disk of", "muster: the node is fetching", "muster: still trying"];

#[test]
fn readme() -> anyhow::Result<()> {
    try_page("readme", "README.md")
}

#[test]
#[ignore = "needs make sql"]
fn tour() -> anyhow::Result<()> {
    try_page("tour", "docs/guides/tour.md")
}

#[test]
fn access() -> anyhow::Result<()> {
    try_page("access", "docs/guides/access.md")
}

#[test]
fn manifests() -> anyhow::Result<()> {
    try_page("manifests", "docs/guides/manifests.md")
}

#[test]
fn tiered_storage() -> anyhow::Result<()> {
    try_page("tiered_storage", "docs/operate/tiered-storage.md")
}

#[test]
fn mirrormaker() -> anyhow::Result<()> {
    try_page("mirrormaker", "docs/guides/mirrormaker.md")
}

#[test]
fn moving_from_kafka() -> anyhow::Result<()> {
    try_page("moving_from_kafka", "docs/guides/moving-from-kafka.md")
}

#[test]
fn output_formats() -> anyhow::Result<()> {
    try_page("output_formats", "docs/reference/output.md")
}

#[test]
#[ignore = "part of the long suite"]
fn nodes() -> anyhow::Result<()> {
    try_page("nodes", "docs/operate/nodes.md")
}

#[test]
fn monitoring() -> anyhow::Result<()> {
    try_page("monitoring", "docs/operate/monitoring.md")
}

#[test]
fn vm_images() -> anyhow::Result<()> {
    try_page("vm_images", "docs/guides/vm-images.md")
}

#[test]
fn vm_networks() -> anyhow::Result<()> {
    try_page("vm_networks", "docs/guides/vm-networks.md")
}

#[test]
fn vm_roles() -> anyhow::Result<()> {
    try_page("vm_roles", "docs/guides/vm-roles.md")
}

#[test]
fn apps() -> anyhow::Result<()> {
    try_page("apps", "docs/guides/apps.md")
}

#[test]
#[ignore = "part of the long suite"]
fn http_entrance() -> anyhow::Result<()> {
    try_page("http_entrance", "docs/guides/http-entrance.md")
}

#[test]
#[ignore = "part of the long suite"]
fn compose() -> anyhow::Result<()> {
    try_page("compose", "docs/guides/compose.md")
}

#[test]
fn vm_failover() -> anyhow::Result<()> {
    try_page("vm_failover", "docs/guides/vm-failover.md")
}

#[test]
fn vm_moves() -> anyhow::Result<()> {
    try_page("vm_moves", "docs/guides/vm-moves.md")
}

#[test]
fn erlang_clusters() -> anyhow::Result<()> {
    try_page("erlang_clusters", "docs/guides/erlang-clusters.md")
}

#[test]
fn vm_programs() -> anyhow::Result<()> {
    try_page("vm_programs", "docs/guides/vm-programs.md")
}

#[test]
#[ignore = "part of the long suite"]
fn getting_started() -> anyhow::Result<()> {
    try_page("getting_started", "docs/guides/getting-started.md")
}

#[test]
#[ignore = "part of the long suite"]
fn virtual_machines() -> anyhow::Result<()> {
    try_page("virtual_machines", "docs/guides/virtual-machines.md")
}

#[test]
fn topics_and_clients() -> anyhow::Result<()> {
    try_page("topics_and_clients", "docs/guides/topics-and-clients.md")
}

#[test]
#[ignore = "part of the long suite"]
fn secrets() -> anyhow::Result<()> {
    try_page("secrets", "docs/guides/secrets.md")
}

#[test]
#[ignore = "part of the long suite"]
fn unchanged_peer_test_is_partitioned_and_healed() -> anyhow::Result<()> {
    try_page("unchanged_peer_test_is_partitioned_and_healed", "docs/guides/erlang-tests.md")
}

#[test]
fn agents() -> anyhow::Result<()> {
    try_page("agents", "docs/guides/agents.md")
}

#[test]
fn kafka_security() -> anyhow::Result<()> {
    try_page("kafka_security", "docs/guides/kafka-security.md")
}

#[test]
fn backup_and_recovery() -> anyhow::Result<()> {
    try_page("backup_and_recovery", "docs/operate/backup-and-recovery.md")
}

#[test]
#[ignore = "part of the long suite"]
fn vm_disks() -> anyhow::Result<()> {
    try_page("vm_disks", "docs/guides/vm-disks.md")
}

#[test]
#[ignore = "part of the long suite"]
fn replicated_volumes() -> anyhow::Result<()> {
    try_page("replicated_volumes", "docs/guides/replicated-volumes.md")
}

#[test]
fn vm_systems() -> anyhow::Result<()> {
    try_page("vm_systems", "docs/guides/vm-systems.md")
}

#[test]
fn keys_leases_locks() -> anyhow::Result<()> {
    try_page("keys_leases_locks", "docs/guides/keys-leases-locks.md")
}

#[test]
#[ignore = "part of the long suite"]
fn troubleshooting() -> anyhow::Result<()> {
    try_page("troubleshooting", "docs/operate/troubleshooting.md")
}

#[test]
fn inside_nodes() -> anyhow::Result<()> {
    try_page("inside_nodes", "docs/operate/inside-nodes.md")
}

#[test]
#[ignore = "part of the long suite"]
fn jobs() -> anyhow::Result<()> {
    try_page("jobs", "docs/guides/jobs.md")
}

#[test]
fn jobs_for_records() -> anyhow::Result<()> {
    try_page("jobs_for_records", "docs/guides/jobs-for-records.md")
}

#[test]
fn templates() -> anyhow::Result<()> {
    try_page("templates", "docs/guides/templates.md")
}

#[test]
fn command_line() -> anyhow::Result<()> {
    try_page("command-line", "docs/guides/command-line.md")
}

#[test]
fn queues() -> anyhow::Result<()> {
    try_page("queues", "docs/guides/queues.md")
}

#[test]
fn every_guide_has_a_test() -> anyhow::Result<()> {
    let tests = include_str!("mod.rs");
    for entry in std::fs::read_dir(repository().join("docs/guides"))? {
        let entry = entry?;
        let name = entry.file_name().display().to_string();
        let has_commands = std::fs::read_to_string(entry.path())?.contains("```");
        // This guide needs the query engine, so `query/tests` follows it.
        let is_tested = name == "sql.md" || tests.contains(&format!("\"docs/guides/{name}\")"));
        ensure!(is_tested || !has_commands, "docs/guides/{name} has no test here");
    }
    Ok(())
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Follows `page` in a network of its own: there, this test is started again.
fn try_page(test: &str, page: &str) -> anyhow::Result<()> {
    guest_image::fetch_kernel();
    if rerun_in_own_network()? {
        return Ok(());
    }
    Folder::scenario(test, |folder| {
        let path = repository().join(page);
        let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {page}"))?;
        let mut reader = Reader::new(folder.path())?;
        let outcome = reader.follow(page, &text);
        if !reader.news.is_empty() {
            std::fs::write(&path, rewritten(&text, &reader.news))?;
        }
        outcome
    });
    Ok(())
}

/// Somebody who follows a page.
struct Reader {
    /// Where the commands are typed.
    folder: PathBuf,
    logs: PathBuf,
    path: String,
    /// What keeps running.
    background: Option<Terminal>,
    /// What was printed in place of what the page shows.
    news: Vec<(Range<usize>, String)>,
    /// How many outputs differ that are not replaced.
    by_hand: usize,
}

impl Reader {
    fn new(scratch: &Path) -> anyhow::Result<Self> {
        let [folder, logs, programs] = ["home", "printed", "programs"].map(|name| scratch.join(name));
        for folder in [&folder, &logs, &programs] {
            std::fs::create_dir(folder)?;
        }
        let add = ["ip", "address", "add", OTHER_ADDRESS, "dev", "lo"];
        let added = run("busybox", &add, Stdio::null(), LIMIT)?;
        ensure!(added.status.success(), "no address {OTHER_ADDRESS}: {}", added.text());
        std::os::unix::fs::symlink(muster_binary()?.canonicalize()?, programs.join("muster"))?;
        // The system's programs, such as the Python that apt installs clients for, come before those of a user.
        let path = format!("{}:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", programs.display());
        Ok(Reader { folder, logs, path, background: None, news: Vec::new(), by_hand: 0 })
    }

    /// Does what the page says, step by step.
    fn follow(&mut self, name: &str, page: &str) -> anyhow::Result<()> {
        for step in page::steps(page).with_context(|| name.to_owned())? {
            match step {
                Step::Save { name, text } => {
                    let path = self.folder.join(name);
                    std::fs::create_dir_all(path.parent().unwrap_or(&self.folder))?;
                    std::fs::write(path, text)?;
                }
                Step::Run(command) => {
                    let at = || format!("{name}:{}: `{}`", command.line, command.text);
                    self.compare(&command).with_context(at)?;
                }
            }
        }
        self.end_background()?;
        ensure!(self.by_hand == 0, "{name}: {} outputs are to be corrected by hand, see above", self.by_hand);
        Ok(())
    }

    /// Types a command, and compares what it prints with what the page shows.
    fn compare(&mut self, command: &Command) -> anyhow::Result<()> {
        if let Some(targets) = command.text.trim_start_matches("sudo ").strip_prefix("make ") {
            return look_up_targets(targets);
        }
        let Some(shown) = &command.shown else { return self.run(command, 1).map(drop) };
        let looks = command.end == End::ByItself && LOOKS.iter().any(|verb| command.text.contains(verb));
        let limit = match looks {
            true if is_update() => LOOKED_FOR_IN_UPDATE,
            true => LOOKED_FOR,
            false => Duration::ZERO,
        };
        let (mut printed, mut times) = (None, 0);
        let outcome = wait_until(limit, "it prints what the page shows", || {
            times += 1;
            printed = None;
            let text = printed.insert(self.run(command, times)?);
            ensure!(is_enough(command, text), "{text}");
            Ok(())
        });
        match (outcome, printed) {
            (Err(error), Some(_)) if is_update() && shown.text.contains("...") => {
                eprintln!("line {}: correct this output yourself, it contains `...`: {error:#}", command.line);
                self.by_hand += 1;
            }
            (Err(_), Some(printed)) if is_update() => self.news.push((shown.lines.clone(), printed)),
            (outcome, _) => outcome.context(
                "`UPDATE=1 cargo test -p testkit manual -- --include-ignored` writes the output into the page",
            )?,
        }
        Ok(())
    }

    /// Types a command and gives what it has printed: to its end, or when it has printed enough.
    fn run(&mut self, command: &Command, times: usize) -> anyhow::Result<String> {
        if matches!(command.end, End::KeepsRunning(_)) {
            self.end_background()?;
        }
        let log = format!("line-{}-{times}", command.line);
        let mut terminal = Terminal::run(&command.text, &self.folder, &self.path, &self.logs, &log)?;
        if command.end == End::ByItself {
            let (status, printed) = (terminal.wait(LIMIT)?, self.printed(&terminal));
            let fails = command.shown.as_ref().is_some_and(|shown| shown.text.contains("error: "));
            ensure!(status.success() != fails, "it ended with {status}:\n{printed}");
            return Ok(printed);
        }
        let limit = if is_update() { LOOKED_FOR } else { LIMIT };
        let enough = wait_until(limit, "it has printed what the page says", || {
            let printed = self.printed(&terminal);
            ensure!(is_enough(command, &printed), "{printed}");
            Ok(())
        });
        ensure!(!terminal.has_ended()?, "it has ended by itself:\n{}", terminal.printed());
        if !is_update() {
            enough?;
        }
        let printed = self.printed(&terminal);
        match command.end {
            End::KeepsRunning(_) => self.background = Some(terminal),
            _ => interrupt(terminal)?,
        }
        Ok(printed)
    }

    /// What stands on the screen, as if the reader were at home.
    fn printed(&self, terminal: &Terminal) -> String {
        let printed = terminal.printed().replace(&self.folder.display().to_string(), HOME);
        let is_of_this_machine = |line: &str| OF_THIS_MACHINE.iter().any(|start| line.starts_with(start));
        printed.split_inclusive('\n').filter(|line| !is_of_this_machine(line)).collect()
    }

    fn end_background(&mut self) -> anyhow::Result<()> {
        self.background.take().map_or(Ok(()), interrupt).context("what ran in the background")
    }
}

/// Whether a command has printed what the page says. One that goes on may print more.
fn is_enough(command: &Command, printed: &str) -> bool {
    let shown = command.shown.as_ref().map(|shown| shown.text.trim_end()).unwrap_or_default();
    let ready = match &command.end {
        End::ByItself => return is_as_shown(shown, printed),
        End::Interrupted => "",
        End::KeepsRunning(ready) => ready,
    };
    !(shown.is_empty() && ready.is_empty()) && printed.contains(ready) && is_as_shown(&format!("{shown}..."), printed)
}

fn interrupt(mut terminal: Terminal) -> anyhow::Result<()> {
    terminal.press_ctrl_c()?;
    let status = terminal.wait(LIMIT)?;
    ensure!(status.success() || status.code() == Some(INTERRUPTED), "after Ctrl-C: {status}\n{}", terminal.printed());
    Ok(())
}

/// Other tests and CI do what these targets do.
fn look_up_targets(targets: &str) -> anyhow::Result<()> {
    let targets = targets.split('#').next().unwrap_or_default();
    let arguments: Vec<&str> = ["--dry-run"].into_iter().chain(targets.split_whitespace()).collect();
    let mut make = std::process::Command::new("make");
    let output = make.args(arguments).current_dir(repository()).output().context("cannot run make")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

fn is_update() -> bool {
    std::env::var_os("UPDATE").is_some()
}

/// The page with what was printed in place of these lines of it.
fn rewritten(page: &str, news: &[(Range<usize>, String)]) -> String {
    let mut lines: Vec<String> = page.lines().map(str::to_owned).collect();
    for (place, printed) in news.iter().rev() {
        lines.splice(place.clone(), printed.trim_end().lines().map(|line| line.trim_end().to_owned()));
    }
    lines.join("\n") + "\n"
}
