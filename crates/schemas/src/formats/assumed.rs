//! Comparing recursive types: a pair that is being compared is assumed to be compatible when it is met again.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::error::{Incompatibility, Mismatch};

/// The pairs that are being compared, or were found compatible.
#[derive(Default)]
pub(super) struct Assumed<K> {
    known: RefCell<BTreeSet<K>>,
    in_order: RefCell<Vec<K>>,
}

impl<K: Ord + Clone> Assumed<K> {
    /// Runs `compare` unless the pair is known. If it fails, all that was concluded from the assumption is forgotten.
    pub fn once(&self, pair: K, compare: impl FnOnce() -> Result<(), Incompatibility>) -> Result<(), Incompatibility> {
        if !self.known.borrow_mut().insert(pair.clone()) {
            return Ok(());
        }
        let before = self.in_order.borrow().len();
        self.in_order.borrow_mut().push(pair);
        compare().inspect_err(|_| {
            for pair in self.in_order.borrow_mut().drain(before..) {
                self.known.borrow_mut().remove(&pair);
            }
        })
    }
}

/// Succeeds with the first attempt that does. Otherwise the longest reason is returned: that attempt probably got furthest.
pub(super) fn any_of(
    attempts: impl Iterator<Item = Result<(), Incompatibility>>,
    path: &str,
) -> Result<(), Incompatibility> {
    let mut reasons = Vec::new();
    for attempt in attempts {
        let Err(reason) = attempt else { return Ok(()) };
        reasons.push(reason);
    }
    let longest = reasons.into_iter().max_by_key(|reason| reason.to_string().len());
    Err(longest.unwrap_or_else(|| Mismatch::NoAlternative.at(path)))
}
