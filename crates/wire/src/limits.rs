//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

/// One frame between host and guest agent.
pub const AGENT_FRAME_BYTES_MAX: usize = 1 << 20;
