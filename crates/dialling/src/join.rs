//! Asking for membership again. When many machines join at once, the members that they ask turn most of them away at first.

use base::{Mesh, Millis};

use crate::peer::HANDSHAKE_MIN;
use crate::{Dialler, Patience};

/// For so long a joiner goes on asking members that are there but cannot decide.
const BUSY_MAX: Millis = Millis(120_000);
/// Members that say nothing for so long are more likely behind a wrong address or a firewall than overloaded.
const SILENT_MAX: Millis = Millis(15_000);

/// The rounds in which a joiner asks the members that its token names.
#[derive(Debug)]
pub struct JoinRetries {
    dialler: Dialler,
    was_answered: bool,
}

impl JoinRetries {
    /// The seed is for jitter.
    #[must_use]
    pub fn new(seed: u64) -> JoinRetries {
        JoinRetries { dialler: Dialler::new(seed), was_answered: false }
    }

    /// For the attempts of the next round. The joiner does not know how large the cluster is. Its first handshakes are
    /// short, because it asks one member after another.
    #[must_use]
    pub fn patience(&self) -> Patience {
        self.dialler.patience_from(HANDSHAKE_MIN)
    }

    /// A round has brought no decision, `elapsed` after the first one began. Returns the pause before the next one, or `None`
    /// to give up.
    pub fn undecided(&mut self, was_answered: bool, elapsed: Millis) -> Option<Millis> {
        self.was_answered |= was_answered;
        let limit = if self.was_answered { BUSY_MAX } else { SILENT_MAX };
        (elapsed < limit).then(|| self.dialler.failed(Mesh::Sparse))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joiner_waits_longer_for_a_busy_cluster_than_for_a_silent_one() {
        assert_eq!(JoinRetries::new(1).undecided(false, SILENT_MAX), None);
        let mut retries = JoinRetries::new(1);
        assert!(retries.undecided(true, Millis(10)).is_some());
        assert!(retries.undecided(false, Millis(100_000)).is_some());
        assert_eq!(retries.undecided(true, BUSY_MAX), None);
    }
}
