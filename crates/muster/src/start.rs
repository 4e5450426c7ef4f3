//! `up`, `join`, `node`: this process becomes a node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, bail};
use clap::ArgMatches;
use frontends::render::Format;
use itertools::Itertools;
use node::{Config, ConfigError, Node, SETTINGS};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tracing::subscriber::set_global_default;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::writer::{MakeWriter, MakeWriterExt};
use tracing_subscriber::{EnvFilter, reload};

use crate::log_queue::LogThread;
use crate::terminal::misuse;
use crate::{journal, output, remote, terminal};

/// Of a node in the foreground, without `--data-dir`.
pub(crate) const DATA_DIR: &str = "muster-data";
/// Says what is logged.
const LOG_ENV: &str = "MUSTER_LOG";
/// What is logged otherwise.
const LOG_DEFAULT: &str = "info,iroh=warn,noq=warn,object_store=warn";
/// `text` or `json`.
const LOG_FORMAT_ENV: &str = "MUSTER_LOG_FORMAT";
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// `muster up`.
pub(crate) fn up(args: &ArgMatches) -> anyhow::Result<()> {
    start(args, || from_flags(args))
}

/// `muster join TOKEN`.
pub(crate) fn join(args: &ArgMatches) -> anyhow::Result<()> {
    start(args, || {
        let mut config = from_flags(args)?;
        anyhow::ensure!(!args.get_flag("set-aside"), misuse("--set-aside is only for the service of a package"));
        config.join = Some(join_token(args)?.parse().map_err(misuse)?);
        Ok(config)
    })
}

pub(crate) fn join_token(args: &ArgMatches) -> anyhow::Result<String> {
    Ok(match args.get_one::<String>("token").map(String::as_str) {
        Some("-") => crate::stdin::first_line(std::io::stdin().lock())?,
        Some(token) => token.to_owned(),
        None => bail!("a token is needed: make one with `muster token create`"),
    })
}

/// `muster node --config FILE`, or with `--check` only a look at it.
pub(crate) fn node(args: &ArgMatches) -> anyhow::Result<()> {
    let Some(path) = args.get_one::<PathBuf>("config") else { bail!("--config FILE is needed") };
    let read = || from_file(path);
    if !args.get_flag("check") {
        return start(args, read);
    }
    drop(start_logging(std::io::stderr)?);
    let settings = read()?.shown();
    let text = settings.iter().map(|(key, value)| format!("{key} = {value}")).join("\n");
    output::print_result(remote::format(args), &json!(BTreeMap::from_iter(settings)), text)
}

pub(crate) fn from_file(path: &Path) -> anyhow::Result<Config> {
    Config::from_file(path).map_err(|error| match error {
        ConfigError::Read { .. } => error.into(),
        mistake => misuse(mistake),
    })
}

pub(crate) fn from_flags(args: &ArgMatches) -> anyhow::Result<Config> {
    let mut config = Config::embedded(DATA_DIR);
    for setting in SETTINGS {
        let Some(flag) = setting.flag else { continue };
        if setting.is_path() {
            args.get_one::<PathBuf>(flag).into_iter().for_each(|path| setting.set_path(&mut config, path.clone()));
            continue;
        }
        let mut given = args.get_many::<String>(flag).into_iter().flatten();
        given.try_for_each(|text| setting.set(&mut config, text)).map_err(misuse)?;
    }
    config.check().map_err(misuse)?;
    Ok(config)
}

fn start(args: &ArgMatches, config: impl FnOnce() -> anyhow::Result<Config>) -> anyhow::Result<()> {
    if let Some(parent) = args.get_one::<i32>("parent") {
        end_with(*parent)?;
    }
    let log = LogThread::start(std::io::stderr()).context("cannot start logging")?;
    let set_log_level = start_logging(journal::WithPriority { output: log.queue(), is_journal: journal::is_stderr() })?;
    let config = Config { console: crate::console::FILES, query_engine: crate::sql::ENGINE, ..config()? };
    open_many_files();
    crate::purge::start().context("cannot start the thread that returns free memory")?;
    let (format, began) = (output_format(args), Instant::now());
    let (data_dir, is_service) = (config.data_dir.clone(), config.state_dir.is_some());
    let when_ready = |node: &node::Node| {
        if let Err(error) = node.follow_log_level(set_log_level) {
            tracing::warn!(%error, "cannot follow the cluster's log.level");
        }
        log.flush();
        announce(format, began, node);
    };
    let ended = node::run(config, Box::new(when_ready));
    drop(log);
    let Err(error) = ended else { return Ok(()) };
    let is_move = matches!(error, node::NodeError::Moved(_));
    if !is_move && !matches!(error, node::NodeError::Copied(_)) {
        warn_of_volumes(&data_dir);
    }
    if journal::is_stderr() {
        let level = if is_move { tracing::Level::WARN } else { tracing::Level::ERROR };
        let _ = std::io::Write::write_all(&mut std::io::stderr(), journal::prefix(level).as_bytes());
    }
    if is_service && error.is_final() {
        let _ = terminal::fail(&error.into(), format);
        std::process::exit(crate::service::FINAL_EXIT_STATUS);
    }
    Err(error.into())
}

/// Many remedies say to delete the data directory. A local volume is a directory with its id as the name.
fn warn_of_volumes(data_dir: &std::path::Path) {
    let volumes = data_dir.join("volumes");
    let is_local =
        |entry: std::fs::DirEntry| entry.file_name().to_str().is_some_and(|name| name.parse::<u64>().is_ok());
    if volumes.read_dir().is_ok_and(|entries| entries.flatten().any(is_local)) {
        crate::terminal::complain(&format!(
            "note: no other node has the local volumes in {}; move them elsewhere before you ever delete this data directory",
            volumes.display()
        ));
    }
}

/// The kernel ends this process and its VMs when the one that started it ends, however that came about.
fn end_with(parent: i32) -> anyhow::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::INT))
        .context("cannot tie this process to the one that started it")?;
    // It may have ended before that.
    if rustix::process::getppid().map(rustix::process::Pid::as_raw_nonzero).map(i32::from) != Some(parent) {
        bail!("the process {parent} that started this one has ended");
    }
    Ok(())
}

/// Connections, segments and guests are open files: as many as the host allows, where shells begin with 1,024.
fn open_many_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::warn!(%error, "cannot raise the number of files that this process may open");
    }
}

/// Applies the cluster's `log.level`, or with `None` goes back to `MUSTER_LOG`.
type SetLogLevel = Box<dyn Fn(Option<&str>) + Send>;

fn log_level_setter<S: 'static>(filter: reload::Handle<EnvFilter, S>, told: String) -> SetLogLevel {
    Box::new(move |level| {
        let directives = level.map_or(told.clone(), |level| with_level(&told, level));
        if let Err(error) = log_filter(&directives).and_then(|new| Ok(filter.reload(new)?)) {
            tracing::warn!(error = error.to_string(), "cannot change the log level");
        }
    })
}

/// Replaces the general level, and keeps the levels of single parts.
fn with_level(told: &str, level: &str) -> String {
    let told = if told.trim().is_empty() { LOG_DEFAULT } else { told };
    let of_parts = told.split(',').filter(|directive| directive.trim().parse::<LevelFilter>().is_err());
    [level].into_iter().chain(of_parts).collect::<Vec<_>>().join(",")
}

fn start_logging(output: impl for<'a> MakeWriter<'a> + Send + Sync + 'static) -> anyhow::Result<SetLogLevel> {
    let told = std::env::var(LOG_ENV).unwrap_or_default();
    let filter = log_filter(&told).map_err(|problem| misuse(format!("{LOG_ENV}={told}: {problem}")))?;
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(output.and(|| node::RecentLog));
    // Unlike `try_init()`, this does not forward the records of the crate `log`, in which libraries quote their traffic.
    let started = match log_format().as_str() {
        "" | "text" => {
            let log =
                log.fmt_fields(crate::escape::LogFields).with_ansi(terminal::shows_colours()).with_filter_reloading();
            let filter = log.reload_handle();
            set_global_default(log.finish()).map(|()| log_level_setter(filter, told))
        }
        "json" => {
            log_panics();
            let log = log
                .json()
                .flatten_event(true)
                .with_span_list(false)
                .map_event_format(crate::escape::LogLine)
                .with_filter_reloading();
            let filter = log.reload_handle();
            set_global_default(log.finish()).map(|()| log_level_setter(filter, told))
        }
        other => return Err(misuse(format!("{LOG_FORMAT_ENV} must be text or json, is {other:?}"))),
    };
    started.map_err(|error| anyhow::anyhow!("cannot start logging: {error}"))
}

fn log_format() -> String {
    std::env::var(LOG_FORMAT_ENV).unwrap_or_default().trim().to_lowercase()
}

/// `--output`. A collector of JSON logs also gets what a node prints when it is ready or fails, so that is JSON too.
pub(crate) fn output_format(args: &ArgMatches) -> Format {
    match remote::format(args) {
        Format::Human if log_format() == "json" && tracing::dispatcher::has_been_set() => Format::Json,
        format => format,
    }
}

fn log_panics() {
    std::panic::set_hook(Box::new(|panic| {
        tracing::error!(backtrace = %std::backtrace::Backtrace::capture(), "{panic}");
    }));
}

/// A level, or `PART=LEVEL`, or several of these with commas. The library takes any other word for the name of a part, of which
/// it then logs everything, and nothing else.
fn log_filter(told: &str) -> anyhow::Result<EnvFilter> {
    let directives: Vec<&str> = told.split(',').map(str::trim).filter(|directive| !directive.is_empty()).collect();
    if directives.is_empty() {
        return Ok(EnvFilter::new(LOG_DEFAULT));
    }
    for directive in directives.iter().filter(|directive| !directive.contains('[')) {
        let level = directive.rsplit_once('=').map_or(*directive, |(_, level)| level);
        if level.parse::<LevelFilter>().is_err() {
            let begins = |known: &&str| level.len() > 2 && (level.starts_with(*known) || known.starts_with(level));
            let near = rpc::nearest(level, LEVELS).or(LEVELS.into_iter().find(begins));
            let meant = near.map(|near| format!(" (did you mean {near}?)")).unwrap_or_default();
            bail!(
                "{level:?} is not a log level{meant}: write one of {}, or PART=LEVEL for one part, such as info,transport=debug",
                LEVELS.join(", ")
            );
        }
    }
    Ok(EnvFilter::try_new(with_current_parts(&directives).join(","))?)
}

/// Adds a directive for the current name of each part that a directive calls by its name in release 0.2.0.
fn with_current_parts(directives: &[&str]) -> Vec<String> {
    const RENAMED: [(&str, &str); 12] = [
        ("doors", "frontends"),
        ("ops", "rpc"),
        ("node", "workers"),
        ("node::alerts", "workers::alerts"),
        ("node::audit", "workers::audit"),
        ("node::backups", "workers::backups"),
        ("node::beam", "workers::attachments"),
        ("node::console", "workers::consoles"),
        ("node::vault", "workers::cluster_keys"),
        ("node::vms::images", "workers::images"),
        ("node::vms::volumes", "workers::volumes"),
        ("node::webhooks", "workers::webhooks"),
    ];
    let mut all = Vec::new();
    for directive in directives {
        for (old, current) in RENAMED {
            if let Some(rest) = directive.strip_prefix(old).filter(|rest| rest.starts_with(['=', ':'])) {
                all.push(format!("{current}{rest}"));
            }
        }
    }
    // The user's own directives come last, so that they win.
    all.extend(directives.iter().map(|directive| (*directive).to_owned()));
    all
}

/// Says what listens where and what to try next.
fn announce(format: Format, began: Instant, node: &Node) {
    let (name, kafka, api, told) = (node.name(), node.kafka, node.api, &node.kafka_advertised);
    let for_clients = if *told == kafka.to_string() { String::new() } else { format!(" (clients are told {told})") };
    let muster = terminal::program();
    let peers: Vec<String> = node.peer.iter().map(SocketAddr::to_string).collect();
    let (peer, seconds) = (peers.join(", "), terminal::seconds_since(began));
    let console = crate::console::url(api);
    let fields = json!({
        "name": name, "node": node.id().0, "pid": std::process::id(), "seconds": seconds, "kafka": kafka.to_string(),
        "kafka_advertised": told, "api": api.to_string(), "peers": peers, "console": console,
    });
    // With a stored login, commands without --api go to another cluster.
    let logged_in = crate::login::store::load().is_ok_and(|logins| !logins.is_empty());
    let api_flag = if api.port() == node::API_PORT && !logged_in { String::new() } else { format!(" --api {api}") };
    let text = format!(
        "{name} (node {}) is ready after {seconds:.2} s\n  Kafka  {kafka}{for_clients}\n  API    {api}\n  Peers  {peer}\n\n\
         The console is at {console}\n\nTry next:\n  \
         {muster}{api_flag} status\n  {muster}{api_flag} vm create hello --wait\n  \
         kcat -b {told} -C -t muster.events -o beginning -e\n  {muster}{api_flag} token create",
        node.id()
    );
    // Whoever started this process may have closed its output; the node runs all the same.
    let _ = terminal::tell(format, "ready", fields, text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clusters_level_keeps_the_levels_of_parts() {
        assert_eq!(with_level("", "debug"), "debug,iroh=warn,noq=warn,object_store=warn");
        assert_eq!(with_level("kafka=trace, WARN", "info"), "info,kafka=trace");
    }

    #[test]
    fn parts_keep_their_earlier_names() {
        let told = ["info", "doors::rest=debug", "node::beam=trace", "nodes=off"];
        let current = ["frontends::rest=debug", "workers::beam=trace", "workers::attachments=trace"];
        assert_eq!(with_current_parts(&told), [&current[..], &told].concat());
    }

    #[test]
    fn unknown_log_levels_are_refused() {
        for told in ["", "debug", "WARN", "info,transport=debug", "off", " info , kafka=trace ", "3", "[request]=debug"]
        {
            assert!(log_filter(told).is_ok(), "{told:?}");
        }
        for (told, near) in
            [("warning", "warn"), ("information", "info"), ("info,transport=debgu", "debug"), ("err", "error")]
        {
            let refused = log_filter(told).unwrap_err().to_string();
            assert!(refused.contains(&format!("(did you mean {near}?)")), "{told}: {refused}");
        }
        assert!(log_filter("transport").unwrap_err().to_string().contains("PART=LEVEL"));
    }
}
