//! A file of a node's log vanishes, is emptied, or is replaced by an older copy while the node is down.
//!
//! The node has to refuse its log, and then gets the file back. If it starts, it goes on with what it has, and the checkers
//! see whether it has forgotten a promise. A file that only indexes pinned segments is made again.

use base::hash64;
use journal::{DiskOpKind, FileId};

use crate::config::Fault;
use crate::disk::FileCopy;
use crate::queue::{Ev, NodeIx};
use crate::schedule::End;
use crate::time::{Nanos, ms};
use crate::world::World;

/// The older copy is so much older. The witness may lack the last tick.
const COPY_AGE: Nanos = ms(120);

/// The way in which a file is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Vanishes,
    IsEmptied,
    GoesBack,
}

/// Whether it is an archive file whose first record is a list of extents.
fn is_index(file: FileId, bytes: &[u8]) -> bool {
    const FIRST_KIND_AT: usize = 88;
    const EXTENTS_KIND: u8 = 253;
    matches!(file, FileId::Archive { .. }) && bytes.get(FIRST_KIND_AT) == Some(&EXTENTS_KIND)
}

impl World {
    /// Chooses the file, mostly the newest segment, and copies it.
    pub fn choose_file(&mut self, node: NodeIx, loss: Loss, salt: u64) {
        let disk = &self.nodes[node].disk;
        let indexes =
            Vec::from_iter(disk.contents().filter(|(file, bytes)| is_index(*file, bytes)).map(|(file, _)| file));
        if let Some(&file) = indexes.get(hash64(&[salt, 1]) as usize % (2 * indexes.len()).max(1)) {
            return self.lose_index(node, file, loss);
        }
        let mut files = disk.journal_files();
        files.sort_by_key(|file| matches!(file, FileId::Wal(_)));
        let any = files.get(hash64(&[salt]) as usize % files.len().max(1));
        let Some(file) = (if salt.is_multiple_of(4) { any } else { files.last() }) else { return };
        let copy = Box::new(disk.copy(*file));
        self.queue.after(
            if loss == Loss::GoesBack { COPY_AGE } else { 0 },
            Ev::LoseFile { node, boot: self.nodes[node].boot, loss, copy },
        );
    }

    /// The node makes this file again from its pinned segments.
    fn lose_index(&mut self, node: NodeIx, file: FileId, loss: Loss) {
        if !self.nodes[node].runs() || self.nodes[node].lost_file.is_some() || self.nodes[node].disk.has_rotted {
            return;
        }
        self.stats.fault("lost-index");
        self.trace.node(self.queue.now, node, || format!("{file:?}: {loss:?}"));
        self.crash(node, End { killed: false, back_in: ms(20), again: 0 });
        let it = &mut self.nodes[node];
        it.lost_indexes.push(file);
        let copy = it.disk.copy(file);
        it.disk.lose(copy, if loss == Loss::IsEmptied { loss } else { Loss::Vanishes });
    }

    /// Whether a lost index has not been made again, or has gone since.
    pub fn lacks_an_index(&self, node: NodeIx) -> bool {
        let it = &self.nodes[node];
        let is_back = |lost: &FileId| it.disk.contents().any(|(file, bytes)| file == *lost && is_index(file, &bytes));
        !it.lost_indexes.iter().all(is_back)
    }

    pub fn lose_file(&mut self, node: NodeIx, boot: u64, loss: Loss, older: FileCopy) {
        let it = &self.nodes[node];
        let is_there = it.disk.journal_files().contains(&older.file) && it.boot == boot;
        // The witness follows only in a process that has been running, on a disk that works.
        let has_worked =
            it.recovered && it.runs() && it.resumed + COPY_AGE < self.queue.now && it.disk.quiet(self.queue.now);
        let lags = it.disk.under_way().any(|op| matches!(op, DiskOpKind::Write { file: FileId::Witness(_), .. }));
        if self.finale.began.is_some()
            || lags && loss == Loss::GoesBack
            || !is_there
            || !has_worked
            || it.disk.has_rotted
        {
            return;
        }
        self.stats.fault(Fault::LostFile.name());
        self.trace.node(self.queue.now, node, || format!("{:?}: {loss:?}", older.file));
        self.crash(node, End { killed: loss == Loss::GoesBack, back_in: ms(20), again: 0 });
        let it = &mut self.nodes[node];
        // An operation that was under way may have renamed or removed it.
        if it.disk.journal_files().contains(&older.file) {
            it.lost_file = Some(it.disk.copy(older.file));
            it.disk.lose(older, loss);
        }
    }

    /// The node has refused its log, and an operator finds the file.
    pub fn return_file(&mut self, node: NodeIx, whole: FileCopy) {
        self.stats.fault("lost-file-noticed");
        self.crash(node, End { killed: true, back_in: ms(200), again: 0 });
        self.nodes[node].disk.put_back(whole);
    }
}
