//! The agent in a muster guest: sets the guest up, runs its program, and carries out the host's calls.
//!
//! As PID 1 it is the guest's whole init. As a service of a whole system it leaves root, network, console and drivers to
//! that system. With arguments it is one of the [`tools`].
//!
//! Whatever waits has a thread, and nothing polls: an idle guest sleeps. Errors are printed on the console and survived
//! where possible. PID 1 must not exit: if it cannot continue, it powers the guest off, which the host notices.

/// Prints a line on the console. Unlike `println!` it survives a console that fails.
macro_rules! say {
    ($($text:tt)*) => {{
        let line = format!("muster: {}\n", format_args!($($text)*));
        let _ = std::io::Write::write_all(&mut std::io::stdout(), line.as_bytes());
    }};
}

mod boot;
mod children;
mod clock;
mod cloning;
mod cmdline;
mod command;
mod commands;
mod console;
mod disks;
mod error;
mod folders;
mod health;
mod modules;
mod namespaces;
mod network;
mod new_volume;
mod overlay_disk;
mod port;
mod power;
mod program;
mod root;
mod secrets;
mod serve;
mod setup;
mod spawn;
mod streams;
mod sys;
mod threads;
mod tools;
mod users;
mod volumes;

use std::process::ExitCode;

fn main() -> ExitCode {
    if is_init() {
        boot::mount_file_systems();
        boot::show_kernel_errors();
        // The greeting comes before the modules: a guest whose virtio does not work is then still heard on its console.
        boot::greet(&cmdline::Options::from_kernel());
        boot::load_modules();
    } else if let Some(outcome) = tools::run() {
        return outcome;
    }
    let Err(error) = serve::run();
    say!("{error}");
    if is_init() {
        power::off();
    }
    ExitCode::FAILURE
}

fn is_init() -> bool {
    rustix::process::getpid().is_init()
}
