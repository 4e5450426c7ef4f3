//! What a VM's host is asked about its guest.

use base::VmId;
use guest_protocol::{Action, Answer, Chunk};
use minicbor::{Decode, Encode};

use crate::HostCall;

/// Passed on to the guest agent.
#[derive(Encode, Decode)]
pub struct GuestCommand {
    #[n(0)]
    pub vm: VmId,
    #[n(1)]
    pub id: String,
    #[n(2)]
    pub action: Action,
}

impl HostCall for GuestCommand {
    const SERVICE: &'static str = "guest.command";
    type Answer = Answer;
}

/// Waits for output on the serial console.
#[derive(Encode, Decode)]
pub struct ReadConsole {
    #[n(0)]
    pub vm: VmId,
    #[n(1)]
    pub offset: u64,
    #[n(2)]
    pub wait_ms: u64,
}

impl HostCall for ReadConsole {
    const SERVICE: &'static str = "guest.console.read";
    type Answer = Chunk;
}

/// Types on the serial console.
#[derive(Encode, Decode)]
pub struct WriteConsole {
    #[n(0)]
    pub vm: VmId,
    #[cbor(n(1), with = "minicbor::bytes")]
    pub keys: Vec<u8>,
}

impl HostCall for WriteConsole {
    const SERVICE: &'static str = "guest.console.write";
    type Answer = ();
}
