//! The invariants of links, which their client checks.

pub const SAME_OFFSETS: &str = "a link copies exactly the committed records, each at its offset";
pub const POSITIONS: &str = "a copied position skips no record";
pub const FINAL: &str = "nothing is mirrored after a promotion";
pub const PROGRESS: &str = "a link catches up and is promoted";
