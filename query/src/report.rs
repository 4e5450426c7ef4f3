//! The progress and the warnings of this process's job.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use query_protocol::Progress;

use crate::records::Problems;

const WARNINGS_MAX: usize = 50;

static PROGRESS: Mutex<Progress> = Mutex::new(Progress { from_log: 0, from_files: 0, total: 0 });
static WARNINGS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
/// Each with its topic.
static SCANS: Mutex<Vec<Option<(String, Problems)>>> = Mutex::new(Vec::new());

pub fn progress() -> Progress {
    *PROGRESS.lock()
}

pub fn advance(change: impl FnOnce(&mut Progress)) {
    change(&mut PROGRESS.lock());
}

pub fn warn(message: String) {
    WARNINGS.lock().insert(message);
}

/// Returns the number under which a scan reports its problems.
pub fn new_scan(topic: &str) -> usize {
    let mut scans = SCANS.lock();
    scans.push(Some((topic.to_owned(), Problems::default())));
    scans.len() - 1
}

pub fn add_problems(scan: usize, problems: Problems) {
    if let Some((_, all)) = &mut SCANS.lock()[scan] {
        all.add(problems);
    }
}

/// For a query that starts over. Its earlier scans may not have stopped yet.
pub fn forget_problems() {
    SCANS.lock().fill(None);
}

pub fn has_outgrown_sample() -> bool {
    SCANS.lock().iter().flatten().any(|(_, problems)| problems.outgrows_sample)
}

/// Two scans that found the same give one warning.
pub fn warnings() -> Vec<String> {
    let mut all = WARNINGS.lock().clone();
    all.extend(SCANS.lock().iter().flatten().flat_map(|(topic, problems)| problems.sentences(topic)));
    let more = (all.len() > WARNINGS_MAX).then(|| format!("and {} more warnings", all.len() - WARNINGS_MAX));
    all.iter().take(WARNINGS_MAX).map(|warning| crate::error::shortened(warning)).chain(more).collect()
}
