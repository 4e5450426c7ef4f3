//! Recognizes a whole system that is stuck in its boot, by the last line of its console.
//!
//! Such a system needs no agent, so the lack of one says nothing. Only the last line counts, and only once the console is
//! quiet: a system that merely quotes an old log goes on printing.

use std::time::Duration;

use tokio::time::Instant;

use crate::agent::printable;

/// How much of the console's end is kept.
const TAIL_BYTES: usize = 512;
/// How long the console must be quiet after a message that nothing follows.
const HALTED_AFTER: Duration = Duration::from_secs(10);
/// How long a rescue shell waits for somebody at `muster vm console`.
const ABANDONED_AFTER: Duration = Duration::from_secs(120);

pub(crate) const KERNEL_PANIC: &str = "Kernel panic - not syncing";
/// The prompts of GRUB, initramfs-tools and dracut, each with its meaning.
const PROMPTS: [(&str, &str); 4] = [
    ("grub rescue>", "its boot loader cannot find its files"),
    ("grub>", "its boot loader has no menu"),
    ("(initramfs)", "its initrd cannot mount the root; its kernel may lack a virtio driver"),
    ("dracut:/#", "its initrd cannot mount the root; its kernel may lack a virtio driver"),
];

/// The end of a guest's console output.
#[derive(Default)]
pub(crate) struct ConsoleTail {
    bytes: Vec<u8>,
    written: Option<Instant>,
}

/// A place from which a boot does not go on by itself.
pub(crate) struct DeadEnd {
    pub(crate) cause: String,
    give_up: Instant,
}

impl DeadEnd {
    pub(crate) fn is_final(&self, now: Instant) -> bool {
        now >= self.give_up
    }
}

impl ConsoleTail {
    pub(crate) fn push(&mut self, output: &[u8], now: Instant) {
        self.bytes.extend_from_slice(output);
        self.bytes.drain(..self.bytes.len().saturating_sub(TAIL_BYTES));
        self.written = Some(now);
    }

    pub(crate) fn dead_end(&self) -> Option<DeadEnd> {
        let text = String::from_utf8_lossy(&self.bytes);
        let line = text.lines().rfind(|line| !line.trim().is_empty())?;
        let (cause, patience) = if line.contains("No bootable device") {
            ("the image has no boot loader for BIOS; UEFI is not supported".to_owned(), HALTED_AFTER)
        } else if let Some(at) = line.find(KERNEL_PANIC) {
            (printable(line[at..].trim_end().trim_end_matches(" ]---")), HALTED_AFTER)
        } else {
            // A line that has ended was a command, which may have booted the system.
            let open_line = text.rsplit('\n').next()?;
            let (_, meaning) = PROMPTS.iter().find(|(prompt, _)| open_line.contains(prompt))?;
            (format!("{meaning}; see `muster vm logs`"), ABANDONED_AFTER)
        };
        Some(DeadEnd { cause, give_up: self.written? + patience })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_last_line_is_a_dead_end() {
        let panic = "[ 2.1] ---[ end Kernel panic - not syncing: VFS: Unable to mount root fs ]---\r\n";
        let quoted = format!("{panic}box login: ");
        for (output, expected) in [
            ("Booting from Hard Disk...\r\nNo bootable device.\r\n\r\n", Some(("UEFI is not supported", 10))),
            (panic, Some(("not syncing: VFS: Unable to mount root fs", 10))),
            ("ALERT!  Dropping to a shell!\r\n(initramfs) \x1b[6n", Some(("see `muster vm logs`", 120))),
            ("error: no such partition.\r\ngrub rescue> ", Some(("files; see `muster vm logs`", 120))),
            ("grub> boot\n\r", None),
            (&quoted, None),
            ("", None),
        ] {
            let now = Instant::now();
            let mut tail = ConsoleTail::default();
            tail.push(&[b'\n'; 2 * TAIL_BYTES], now);
            output.as_bytes().chunks(7).for_each(|part| tail.push(part, now));
            let found = tail.dead_end();
            assert_eq!(found.is_some(), expected.is_some(), "{output}");
            if let Some((found, (cause, seconds))) = found.zip(expected) {
                assert!(found.cause.ends_with(cause), "{}", found.cause);
                let is_final = |seconds| found.is_final(now + Duration::from_secs(seconds));
                assert!(!is_final(seconds - 1) && is_final(seconds), "{output}");
            }
        }
    }
}
