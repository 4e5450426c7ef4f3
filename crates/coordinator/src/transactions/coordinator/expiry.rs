//! Transactional ids that nobody has used for long are forgotten.

use base::Mono;
use base::Wall;

use super::{Busy, TransactionCoordinator, TransactionsView};
use crate::limits::{TRANSACTIONAL_IDS_CHECK, TRANSACTIONAL_IDS_CHECK_PAUSE, TRANSACTIONAL_IDS_CHECK_STEP};
use crate::{Phase, TransactionsCommand};

/// How far the check has come. It goes through all ids in order.
#[derive(Debug)]
pub(super) struct Expiry {
    pub next: Mono,
    id: String,
}

impl Expiry {
    pub fn begin(now: Mono) -> Expiry {
        Expiry { next: now.plus(TRANSACTIONAL_IDS_CHECK), id: String::new() }
    }
}

impl TransactionCoordinator {
    /// One step, if it is time.
    pub(super) fn expire(&mut self, view: &TransactionsView<'_>) {
        let now = view.now;
        if self.expiry.next > now.mono {
            return;
        }
        let first = std::mem::take(&mut self.expiry.id);
        for (count, (id, record)) in view.transactions.starting_at(&first).enumerate() {
            if count == TRANSACTIONAL_IDS_CHECK_STEP {
                id.clone_into(&mut self.expiry.id);
                self.expiry.next = now.mono.plus(TRANSACTIONAL_IDS_CHECK_PAUSE);
                return;
            }
            let is_idle = matches!(record.phase, Phase::Empty | Phase::Ended { .. }) && self.busy(id).is_none();
            if is_idle && Wall(record.changed).plus(view.settings.transactional_id_retention) <= now.wall {
                self.propose(Busy::Changing, TransactionsCommand::Delete { id: id.to_owned() }, Vec::new());
            }
        }
        self.expiry.next = now.mono.plus(TRANSACTIONAL_IDS_CHECK);
    }
}
