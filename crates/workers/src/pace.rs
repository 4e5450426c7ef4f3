//! The times and sizes that the simulator shrinks.

use base::Millis;

#[derive(Clone, Copy)]
pub struct Pace {
    /// An alert must hold, or be gone, for so long before it is announced.
    pub alert_delay: Millis,
    /// The time between two plans. Without one, this node never balances.
    pub balance_interval: Option<Millis>,
    /// The time between two looks of a node at its room and its replicas of volumes.
    pub condition_interval: Millis,
    /// The time between two looks at a tiered partition. All other times of tiers are multiples of it.
    pub tier_interval: Millis,
    pub tier_block_bytes: u64,
    pub tier_page_pieces: usize,
}

impl Pace {
    #[must_use]
    pub fn of_node(alert_delay: Millis) -> Pace {
        Pace {
            alert_delay,
            balance_interval: Some(Millis(10_000)),
            condition_interval: Millis(2_000),
            tier_interval: Millis(5_000),
            tier_block_bytes: 1 << 20,
            tier_page_pieces: 64,
        }
    }
}
