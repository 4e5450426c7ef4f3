//! The cluster record repeats what the witnesses of the journals say. A journal that was replaced by an older copy, witness and
//! all, is then refused like one that lacks its newest file.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use journal::{FileId, LogEnd};
use parking_lot::Mutex;
use runtime::TaskResult;

use crate::data_dir::{ClusterRecord, DataDir, read_if_exists};
use crate::error::NodeError;
use crate::journals::Journals;
use crate::limits::LOG_END_INTERVAL;

/// Copies the ends of the logs into the cluster record while the node runs.
#[derive(Clone)]
pub(crate) struct LogEndRecorder {
    pub data: Arc<DataDir>,
    pub record: Arc<Mutex<ClusterRecord>>,
    pub journals: Journals,
}

impl LogEndRecorder {
    /// Saves the record if a log has grown.
    pub fn record(&self) -> Result<(), NodeError> {
        let mut record = self.record.lock();
        let mut updated = record.clone();
        advance(&self.journals, &mut updated)?;
        if updated != *record {
            self.data.save_without_reserve(&updated)?;
            *record = updated;
        }
        Ok(())
    }

    /// Never returns.
    pub async fn run(self) -> TaskResult {
        loop {
            tokio::time::sleep(Duration::from_millis(LOG_END_INTERVAL.0)).await;
            let recorder = self.clone();
            // The journal reports a disk that is full or fails.
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || recorder.record()).await {
                tracing::debug!(%error, "cannot note in the data directory where the log ends");
            }
        }
    }
}

/// Brings the witnesses and the record up to whichever knows more, before the journals are opened. The caller saves the record.
pub(crate) fn align(journals: &Journals, record: &mut ClusterRecord) -> Result<(), NodeError> {
    // A journal of volumes that has vanished is refused like any other.
    if record.log_ends.as_ref().is_some_and(|ends| ends.len() > journals.engines.count()) {
        journals.create_for_volumes()?;
    }
    advance(journals, record)?;
    for (engine, &(segment, lsn)) in journals.present().zip(record.log_ends.iter().flatten()) {
        let path = journals.dir(engine).join(FileId::WITNESS.name());
        let recorded = LogEnd { segment, lsn };
        if read(&path)? < recorded {
            write(&path, recorded).map_err(NodeError::file("write", &path))?;
        }
    }
    Ok(())
}

fn advance(journals: &Journals, record: &mut ClusterRecord) -> Result<(), NodeError> {
    let ends = record.log_ends.get_or_insert_default();
    ends.resize(journals.present().count().max(ends.len()), (0, 0));
    for (engine, end) in journals.present().zip(ends) {
        let witnessed = read(&journals.dir(engine).join(FileId::WITNESS.name()))?;
        *end = (witnessed.segment, witnessed.lsn).max(*end);
    }
    Ok(())
}

fn read(path: &Path) -> Result<LogEnd, NodeError> {
    Ok(read_if_exists(path)?.map(|bytes| LogEnd::from_witness(&bytes)).unwrap_or_default())
}

/// It writes in place, which a full disk allows.
fn write(path: &Path, end: LogEnd) -> std::io::Result<()> {
    std::fs::File::options().write(true).create(true).truncate(false).open(path)?.write_all(&end.to_witness())
}
