//! How followers learn what is committed.
//!
//! The crate sends an empty append to each follower whenever the commit index moves, and each one answers. That doubles the
//! messages of a write, and each message wakes threads on two nodes. So the leader of a partition lets the next entries carry
//! the index, and sends a notice of its own only at the next call of [`crate::MultiRaft::tick`]. `__meta` sends it at once,
//! because reads and watches on its followers wait for it. A notice that brings news is not answered.

use raft::StateRole;
use raft::eraftpb::MessageType;

use crate::group::Group;

impl Group {
    /// Whether this replica leads, and has committed more than it has told all others.
    pub(crate) fn owes_commit_notice(&self) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Leader
            && !raft.should_bcast_commit()
            && raft.raft_log.committed > self.announced
            && raft.prs().iter().len() > 1
    }

    /// Returns whether there is something to send.
    pub(crate) fn announce_commit(&mut self) -> bool {
        let owes = self.owes_commit_notice();
        if owes {
            self.announced = self.raw.raft.raft_log.committed;
            self.raw.raft.bcast_append();
        }
        owes
    }

    /// To be called after an empty append: takes back the answer if the commit index was news. A leader that probes, because
    /// an acknowledgement was lost, repeats its question after the next heartbeat, and that one is answered.
    pub(crate) fn ignore_commit_notice(&mut self, committed_before: u64) {
        let raft = &mut self.raw.raft;
        if raft.raft_log.committed > committed_before {
            raft.msgs.pop_if(|answer| answer.get_msg_type() == MessageType::MsgAppendResponse && !answer.reject);
        }
    }
}
