//! The progress and the warnings of this process's job.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use query_protocol::Progress;

use crate::records::Problems;

const WARNINGS_MAX: usize = 50;

static PROGRESS: Mutex<Progress> = Mutex::new(Progress { from_log: 0, from_files: 0, total: 0 });
static WARNINGS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
/// By topic and scan.
static PROBLEMS: Mutex<BTreeMap<(String, usize), Problems>> = Mutex::new(BTreeMap::new());

pub fn progress() -> Progress {
    *PROGRESS.lock()
}

pub fn advance(change: impl FnOnce(&mut Progress)) {
    change(&mut PROGRESS.lock());
}

pub fn warn(message: String) {
    WARNINGS.lock().insert(message);
}

pub fn add_problems(topic: &str, scan: usize, problems: Problems) {
    if !problems.is_empty() {
        PROBLEMS.lock().entry((topic.to_owned(), scan)).or_default().add(problems);
    }
}

/// Two scans that found the same give one warning.
pub fn warnings() -> Vec<String> {
    let mut all = WARNINGS.lock().clone();
    all.extend(PROBLEMS.lock().iter().flat_map(|((topic, _), problems)| problems.sentences(topic)));
    let more = (all.len() > WARNINGS_MAX).then(|| format!("and {} more warnings", all.len() - WARNINGS_MAX));
    all.iter().take(WARNINGS_MAX).map(|warning| crate::error::shortened(warning)).chain(more).collect()
}
