//! Whether this host's KVM is worth using, found out by timing a loop in a tiny virtual machine.
//!
//! `/dev/kvm` may exist and open although the host emulates every instruction of the guest's kernel (some hosts without
//! nested virtualization do that); an ordinary kernel then never boots. KVM's capabilities do not show this, and neither
//! does a probe in real mode or one that only halts: they run so few instructions that emulation is quick enough. A loop
//! in 64-bit mode does: it takes microseconds on hardware, and took 17 ms where it was emulated. It is kept short
//! because a node waits for the result before it is ready.

use std::io;
use std::sync::mpsc;
use std::time::Duration;

use parking_lot::Mutex;

/// Where KVM lives.
pub(crate) const DEVICE: &str = "/dev/kvm";
/// How long the loop may take.
const LOOP_TIME_MAX: Duration = Duration::from_millis(3);
/// Tries, of which the best counts: a busy host may take the processor away for longer than the loop's bound, and
/// the first try also pays for mapping the machine's memory, which takes milliseconds under nested virtualization.
const TRIES: usize = 3;
/// When to give up on a KVM that does not come back at all.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The time of a test that was given up, as on a host that is busy booting. It must not emulate its VMs for good.
static LATE: Mutex<Option<Duration>> = Mutex::new(None);

/// Why KVM cannot be used, and what to do about it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KvmError {
    #[error("{DEVICE} does not exist: enable virtualization in the firmware, or nested virtualization of this VM")]
    NoDevice,
    #[error(
        "no permission to open {DEVICE}: add the user that runs muster to the device's group (`kvm`) and restart muster"
    )]
    NoPermission,
    #[error("cannot open {DEVICE}: {0}")]
    Open(io::Error),
    #[error("cannot start the KVM self-test: {0}")]
    Thread(io::Error),
    #[error("the KVM self-test did not return within {ANSWER_WITHIN:?}")]
    Timeout,
    #[error(
        "this host emulates KVM, which is slower than QEMU's own emulation: the self-test took {took:.1?} instead of less \
         than {LOOP_TIME_MAX:?}"
    )]
    Emulated { took: Duration },
    #[cfg(target_arch = "x86_64")]
    #[error(transparent)]
    Machine(#[from] machine::MachineError),
    #[cfg(not(target_arch = "x86_64"))]
    #[error("no KVM self-test for this architecture")]
    Architecture,
}

/// Whether [`self_test`] now knows better than it has said.
pub(crate) fn has_late_result() -> bool {
    LATE.lock().is_some()
}

/// How long the loop took, or why KVM cannot be used and what to do about it. Blocks for up to two seconds.
pub(crate) fn self_test() -> Result<Duration, KvmError> {
    let late = LATE.lock().take();
    std::fs::OpenOptions::new().read(true).write(true).open(DEVICE).map_err(cannot_open)?;
    if let Some(took) = late {
        return judge(took);
    }
    let (answer, answers) = mpsc::sync_channel(0);
    // A thread of its own, left behind if KVM never returns.
    let spawned = std::thread::Builder::new().name("kvm-self-test".into()).spawn(move || {
        if let Err(mpsc::SendError(Ok(took))) = answer.send(best_time()) {
            *LATE.lock() = Some(took);
        }
    });
    spawned.map_err(KvmError::Thread)?;
    let took = answers.recv_timeout(ANSWER_WITHIN).map_err(|_| KvmError::Timeout)??;
    judge(took)
}

fn cannot_open(error: io::Error) -> KvmError {
    match error.kind() {
        io::ErrorKind::NotFound => KvmError::NoDevice,
        io::ErrorKind::PermissionDenied => KvmError::NoPermission,
        _ => KvmError::Open(error),
    }
}

fn judge(took: Duration) -> Result<Duration, KvmError> {
    if took <= LOOP_TIME_MAX { Ok(took) } else { Err(KvmError::Emulated { took }) }
}

#[cfg(target_arch = "x86_64")]
fn best_time() -> Result<Duration, KvmError> {
    Ok(machine::best_time()?)
}

#[cfg(not(target_arch = "x86_64"))]
fn best_time() -> Result<Duration, KvmError> {
    Err(KvmError::Architecture)
}

#[cfg(target_arch = "x86_64")]
mod machine {
    use std::time::{Duration, Instant};

    use kvm_ioctls::{Kvm, VcpuExit, VcpuFd};

    const PAGE: usize = 4096;
    const CODE_AT: usize = 0;
    const PML4_AT: usize = PAGE;
    const PDPT_AT: usize = 2 * PAGE;
    const PD_AT: usize = 3 * PAGE;
    const MEMORY_BYTES: usize = 4 * PAGE;

    const LOOPS: u32 = 10_000;
    /// `mov ecx, LOOPS; again: dec ecx; jnz again; hlt`
    const CODE: [u8; 10] = {
        let loops = LOOPS.to_le_bytes();
        [0xb9, loops[0], loops[1], loops[2], loops[3], 0xff, 0xc9, 0x75, 0xfc, 0xf4]
    };

    const PRESENT_WRITABLE: u64 = 0b11;
    const LARGE_PAGE: u64 = 1 << 7;
    const CR0_PROTECTED: u64 = 1;
    const CR0_PAGING: u64 = 1 << 31;
    const CR4_PHYSICAL_ADDRESS_EXTENSION: u64 = 1 << 5;
    const EFER_LONG_MODE_ENABLED_AND_ACTIVE: u64 = 1 << 8 | 1 << 10;

    /// Why the test machine did not run its loop.
    #[derive(Debug, thiserror::Error)]
    pub(crate) enum MachineError {
        #[error("KVM cannot {action}: {error}")]
        Ioctl { action: &'static str, error: kvm_ioctls::Error },
        #[error("KVM left its test loop with {exit} instead of a halt")]
        NoHalt { exit: String },
        #[error("KVM left its test loop with {left} of {LOOPS} rounds to go")]
        Unfinished { left: u64 },
    }

    #[repr(C, align(4096))]
    struct Memory([u8; MEMORY_BYTES]);

    /// Runs the loop several times in one machine and returns the shortest time.
    pub(super) fn best_time() -> Result<Duration, MachineError> {
        // Declared first, dropped last: the machine below borrows it behind the compiler's back.
        let mut memory = Box::new(Memory([0; MEMORY_BYTES]));
        fill(&mut memory.0);
        let kvm = Kvm::new().map_err(failed("be opened"))?;
        let vm = kvm.create_vm().map_err(failed("create a machine"))?;
        crate::sys::lend_memory(&vm, &mut memory.0).map_err(failed("map memory"))?;
        let mut cpu = vm.create_vcpu(0).map_err(failed("create a processor"))?;
        // KVM refuses 64-bit mode to a processor whose CPUID does not offer it.
        let features = kvm.get_supported_cpuid(kvm_bindings::KVM_MAX_CPUID_ENTRIES).map_err(failed("list features"))?;
        cpu.set_cpuid2(&features).map_err(failed("set the processor's features"))?;

        let mut special = cpu.get_sregs().map_err(failed("read registers"))?;
        special.cr0 = CR0_PROTECTED | CR0_PAGING;
        special.cr3 = PML4_AT as u64;
        special.cr4 = CR4_PHYSICAL_ADDRESS_EXTENSION;
        special.efer = EFER_LONG_MODE_ENABLED_AND_ACTIVE;
        let code_segment = kvm_bindings::kvm_segment {
            limit: u32::MAX,
            selector: 8,
            type_: 0b1011,
            present: 1,
            s: 1,
            l: 1,
            g: 1,
            ..Default::default()
        };
        let data_segment = kvm_bindings::kvm_segment { selector: 16, type_: 0b0011, l: 0, db: 1, ..code_segment };
        special.cs = code_segment;
        for segment in [&mut special.ds, &mut special.es, &mut special.fs, &mut special.gs, &mut special.ss] {
            *segment = data_segment;
        }
        cpu.set_sregs(&special).map_err(failed("enter 64-bit mode"))?;
        (0..super::TRIES).try_fold(Duration::MAX, |best, _| Ok(best.min(time_loop(&mut cpu)?)))
    }

    fn failed(action: &'static str) -> impl Fn(kvm_ioctls::Error) -> MachineError {
        move |error| MachineError::Ioctl { action, error }
    }

    fn time_loop(cpu: &mut VcpuFd) -> Result<Duration, MachineError> {
        let start = kvm_bindings::kvm_regs { rip: CODE_AT as u64, rflags: 2, ..Default::default() };
        cpu.set_regs(&start).map_err(failed("set registers"))?;

        let begun = Instant::now();
        match cpu.run().map_err(failed("run"))? {
            VcpuExit::Hlt => {}
            other => return Err(MachineError::NoHalt { exit: format!("{other:?}") }),
        }
        let took = begun.elapsed();
        match cpu.get_regs().map_err(failed("read registers"))?.rcx {
            0 => Ok(took),
            left => Err(MachineError::Unfinished { left }),
        }
    }

    /// Code, and page tables that map the first 2 MiB to themselves.
    fn fill(memory: &mut [u8; MEMORY_BYTES]) {
        let mut put = |at: usize, bytes: &[u8]| memory[at..at + bytes.len()].copy_from_slice(bytes);
        put(CODE_AT, &CODE);
        put(PML4_AT, &(PDPT_AT as u64 | PRESENT_WRITABLE).to_le_bytes());
        put(PDPT_AT, &(PD_AT as u64 | PRESENT_WRITABLE).to_le_bytes());
        put(PD_AT, &(PRESENT_WRITABLE | LARGE_PAGE).to_le_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_quick_loop_passes() {
        assert_eq!(judge(Duration::from_micros(40)).unwrap(), Duration::from_micros(40));
        assert!(matches!(judge(Duration::from_millis(8)), Err(KvmError::Emulated { .. })));
    }

    #[test]
    fn a_device_that_cannot_be_opened_is_told_with_the_cure() {
        let told = |kind: io::ErrorKind| cannot_open(kind.into()).to_string();
        assert!(told(io::ErrorKind::NotFound).starts_with("/dev/kvm does not exist: enable virtualization"));
        assert!(told(io::ErrorKind::PermissionDenied).contains("group (`kvm`)"));
        assert!(told(io::ErrorKind::Other).starts_with("cannot open /dev/kvm: "));
    }

    #[test]
    fn the_test_gives_a_verdict_with_a_reason() {
        match self_test().map_err(|error| error.to_string()) {
            Ok(took) => assert!(took <= LOOP_TIME_MAX),
            Err(reason) => assert!(reason.to_lowercase().contains("kvm") && !reason.contains("64-bit"), "{reason}"),
        }
    }
}
