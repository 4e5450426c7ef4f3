//! The power button, which the host can press, and powering off.

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::system::{RebootCommand, reboot};

use crate::children::{self, Child};
use crate::{boot, commands, is_init, program, root, threads, volumes};

pub const HOST_ASKS: &str = "the host asks for a shutdown";
/// How long each step of a shutdown may wait once the program has ended.
const STEP_WITHIN: Duration = Duration::from_secs(1);

/// `struct input_event` on a 64-bit Linux: two words of time, type u16, code u16, value i32.
const INPUT_EVENT_BYTES: usize = 24;
const EV_KEY: u16 = 1;
const KEY_POWER: u16 = 116;

static SHUTTING_DOWN: AtomicBool = AtomicBool::new(false);

pub fn is_shutting_down() -> bool {
    SHUTTING_DOWN.load(Ordering::SeqCst)
}

/// Begins to end the program, then everything else, and to power off. A later call can only cut the grace time to zero.
pub fn shut_down(why: &'static str, grace: Duration) {
    let steps = move || {
        say!("{why}");
        // The programs of a suspended guest must not act again: their saved selves would repeat it.
        if crate::cloning::is_halted() {
            off();
        }
        volumes::thaw_all();
        program::stop(grace);
        commands::refuse_new();
        if is_init() {
            children::end_all(libc::SIGTERM, STEP_WITHIN);
            children::end_all(libc::SIGKILL, STEP_WITHIN);
            volumes::unmount_all();
            root::make_read_only();
        }
        program::flush_log(STEP_WITHIN);
        commands::wait_until_closed(STEP_WITHIN);
        if is_init() {
            off();
        }
        // A service of the system may hold up its shutdown for longer than the host waits.
        rustix::fs::sync();
        if let Err(error) = Child::spawn(std::process::Command::new("poweroff")) {
            say!("cannot run poweroff: {error}");
        }
    };
    if SHUTTING_DOWN.swap(true, Ordering::SeqCst) {
        if grace.is_zero() {
            program::stop(grace);
        }
    } else if threads::start(steps).is_err() {
        steps();
    }
}

/// Shuts down when the ACPI power button is pressed.
pub fn watch_button(mut button: File) {
    let mut event = [0; INPUT_EVENT_BYTES];
    while button.read_exact(&mut event).is_ok() {
        if is_power_key_down(&event) {
            shut_down("the power button was pressed", program::stop_grace());
        }
    }
}

/// The button's input device, if this machine has one.
pub fn find_button() -> Option<File> {
    let inputs = std::fs::read_dir("/sys/class/input").ok()?;
    let event = inputs.flatten().find(|input| {
        input.file_name().to_string_lossy().starts_with("event")
            && boot::read_line(input.path().join("device/name")) == "Power Button"
    })?;
    File::open(PathBuf::from("/dev/input").join(event.file_name())).ok()
}

fn is_power_key_down(event: &[u8]) -> bool {
    let kind = u16::from_ne_bytes([event[16], event[17]]);
    let code = u16::from_ne_bytes([event[18], event[19]]);
    let value = i32::from_ne_bytes([event[20], event[21], event[22], event[23]]);
    kind == EV_KEY && code == KEY_POWER && value == 1
}

/// Powers off. If the kernel refuses, PID 1 exits, which panics the kernel; the host notices either.
pub fn off() -> ! {
    say!("powering off");
    rustix::fs::sync();
    if let Err(error) = reboot(RebootCommand::PowerOff) {
        say!("cannot power off: {error}");
    }
    std::process::exit(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_power_key_going_down_counts() {
        let event = |kind: u16, code: u16, value: i32| {
            let mut bytes = vec![0; 16];
            bytes.extend_from_slice(&kind.to_ne_bytes());
            bytes.extend_from_slice(&code.to_ne_bytes());
            bytes.extend_from_slice(&value.to_ne_bytes());
            bytes
        };
        assert!(is_power_key_down(&event(EV_KEY, KEY_POWER, 1)));
        assert!(!is_power_key_down(&event(EV_KEY, KEY_POWER, 0)));
        assert!(!is_power_key_down(&event(EV_KEY, 30, 1)));
        assert!(!is_power_key_down(&event(0, KEY_POWER, 1)));
    }
}
