//! Halts the guest's programs while it is saved, and gives a clone its own identity before they continue.

use std::fs::OpenOptions;
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};

use guest_protocol::Setup;

use crate::error::{Context, Error};
use crate::{commands, is_init, network, sys};

/// Stands for every process but this one.
const ALL: i32 = -1;

static HALTED: AtomicBool = AtomicBool::new(false);

pub fn is_halted() -> bool {
    HALTED.load(Ordering::SeqCst)
}

pub fn halt() {
    if is_init() {
        HALTED.store(true, Ordering::SeqCst);
        sys::kill(ALL, libc::SIGSTOP);
    }
}

pub fn release() {
    if HALTED.swap(false, Ordering::SeqCst) {
        sys::kill(ALL, libc::SIGCONT);
    }
}

/// The host has set the clock already. Every guest has the same address in a network of its own.
pub fn take_identity(original: &Setup, setup: &Setup) -> Result<(), Error> {
    let reseed = || {
        let mut device = OpenOptions::new().write(true).open("/dev/urandom")?;
        device.write_all(&setup.clone_seed.unwrap_or_default())?;
        sys::reseed(&device)
    };
    reseed().cannot("renew the kernel's randomness")?;
    if setup.resumed != Some(true) {
        commands::close_all();
    }
    if original.hostname == setup.hostname
        && original.aliases == setup.aliases
        && original.extra_hosts == setup.extra_hosts
    {
        return Ok(());
    }
    network::set_names(setup)
}
