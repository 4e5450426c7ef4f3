//! What host and guest agent say about programs, commands and disks.
//!
//! The host calls and the agent answers, in the frames of `wire::agent`. Every [`Request`] may be repeated without harm:
//! streams are addressed by offset, and commands by an id that the caller chooses. The host therefore needs no state, and
//! a daemon that was killed is replaced without loss.
//!
//! Guests outlive the release that started them: never reuse an index, and add only optional fields.

mod call;
mod frame;
pub mod limits;
pub mod modules;
mod setup;
mod signal;
mod window;

pub use call::*;
pub use frame::{Frame, FromGuest, Numbered, ToGuest};
pub use setup::*;
pub use signal::signal_number;
pub use window::{Chunk, Window};

/// An agent whose hello names at least this protocol answers calls.
pub const PROTOCOL_WITH_CALLS: u32 = 2;
/// From this protocol on, it knows [`Request::VolumeUse`].
pub const PROTOCOL_WITH_VOLUME_USE: u32 = 3;

/// As the first word of a command, this stands for the agent's own binary: `pack PATH` or `unpack PATH NAME`.
pub const AGENT_COMMAND: &str = "muster-agent";
