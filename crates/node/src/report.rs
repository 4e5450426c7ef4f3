//! What a node tells a maintainer: its settings, its host, its metrics and the end of its log.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::io;
use std::path::Path;
use std::sync::Arc;

use operations::limits::RECENT_LOG_BYTES_MAX;
use parking_lot::Mutex;
use ports::{GetNodeReport, NodeReport};
use workers::Services;

use crate::config::Config;
use crate::metrics::Scraper;

/// With the log, this fits into a message between nodes.
const METRICS_BYTES_MAX: usize = 2 << 20;
/// Not `environ` or `cmdline`, which may hold tokens.
const HOST_FILES: [&str; 11] = [
    "/etc/os-release",
    "/proc/version",
    "/proc/uptime",
    "/proc/loadavg",
    "/proc/meminfo",
    "/proc/pressure/cpu",
    "/proc/pressure/io",
    "/proc/pressure/memory",
    "/proc/self/cgroup",
    "/proc/self/limits",
    "/proc/self/status",
];

static RECENT: Mutex<VecDeque<u8>> = Mutex::new(VecDeque::new());

/// Keeps the end of this process's log in memory, wherever else it goes.
pub struct RecentLog;

impl io::Write for RecentLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        keep(&mut RECENT.lock(), bytes, RECENT_LOG_BYTES_MAX);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Drops whole lines only: the rest of a line might be the rest of a secret, which redaction would not recognize.
fn keep(log: &mut VecDeque<u8>, lines: &[u8], bytes_max: usize) {
    if lines.len() > bytes_max {
        return;
    }
    while log.len() + lines.len() > bytes_max {
        let end = log.iter().position(|byte| *byte == b'\n').map_or(log.len(), |at| at + 1);
        log.drain(..end);
    }
    log.extend(lines);
}

pub(crate) fn serve(services: &Services, scraper: &Scraper, config: &Config) {
    let (scraper, config) = (scraper.clone(), Arc::new(config.clone()));
    services.answer(move |GetNodeReport| {
        let (scraper, config) = (scraper.clone(), config.clone());
        async move {
            let mut metrics = scraper.scrape().await;
            metrics.truncate(metrics.floor_char_boundary(METRICS_BYTES_MAX));
            let log = RECENT.lock().clone();
            let log = String::from_utf8_lossy(&Vec::from(log)).into_owned();
            let mut files = tokio::task::spawn_blocking(move || describe_host(&config)).await.unwrap_or_default();
            files.extend([("metrics.txt", metrics), ("node.log", log)]);
            Ok(NodeReport { files: files.into_iter().map(|(name, text)| (name.to_owned(), text)).collect() })
        }
    });
}

/// The settings without the join token, and facts about the host, by the names of their files in a bundle. Of the data
/// directory, only names and sizes are read. Blocks.
#[must_use]
pub fn describe_host(config: &Config) -> Vec<(&'static str, String)> {
    let settings = config.shown().into_iter().map(|(key, value)| format!("{key} = {value}\n")).collect();
    let mut host = format!("muster {}\n", env!("CARGO_PKG_VERSION"));
    for (path, text) in HOST_FILES.iter().filter_map(|path| Some((path, std::fs::read_to_string(path).ok()?))) {
        let _ = write!(host, "\n# {path}\n{text}");
    }
    let _ = write!(host, "\n# {}\n{}", config.data_dir.display(), listing(&config.data_dir));
    vec![("settings.toml", settings), ("host.txt", host)]
}

fn listing(dir: &Path) -> String {
    let line = |entry: std::fs::DirEntry| {
        let (about, name) = (entry.metadata().ok()?, entry.file_name());
        let mode = std::os::unix::fs::MetadataExt::mode(&about);
        Some(format!("{mode:06o} {:>12} {}\n", about.len(), name.display()))
    };
    std::fs::read_dir(dir).map_or_else(|error| format!("{error}\n"), |all| all.flatten().filter_map(line).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_lines_go_whole() {
        let mut log = VecDeque::new();
        for line in ["one\n", "two\n", "longer than all of it\n", "three\n"] {
            keep(&mut log, line.as_bytes(), 12);
        }
        assert_eq!(log, b"two\nthree\n");
    }
}
