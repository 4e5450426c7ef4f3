//! Backups and their progress as text.

use ports::{BackupStep, BackupView};
use rpc::human::{self, count};

use crate::common::notes_text;

pub(super) use rpc::human::size_rounded_up as size;

/// Such as `2 topics, 1 VM`.
pub(super) fn contents(backup: &BackupView) -> String {
    let counts = [(backup.topics, "topic"), (backup.vms, "VM"), (backup.volumes, "volume"), (backup.images, "image")];
    let mut text = "state".to_owned();
    for (number, what) in counts {
        if number > 0 {
            text += &format!(", {}", count(number as usize, what));
        }
    }
    text
}

/// One item of a stream. `details` follow the last one, if it has a backup.
pub(super) fn text(item: BackupStep, details: fn(&BackupView) -> String) -> String {
    let step = human::one_line(&item.step);
    if !item.done {
        return match (item.done_bytes, item.total_bytes) {
            (0, _) => step,
            (done, None) => format!("{step}: {}", size(done)),
            (done, Some(total)) => format!("{step}: {} of {}", size(done), size(total)),
        };
    }
    let details = item.backup.as_ref().map(details).unwrap_or_default();
    format!("{step}{details}{}", notes_text(&item.notes))
}
