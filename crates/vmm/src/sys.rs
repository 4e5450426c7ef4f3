//! The few things that the standard library and rustix do not offer safely. Nothing else in this crate is unsafe.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use rustix::process::Pid;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Makes the child the leader of a session of its own: neither Ctrl-C nor the end of the terminal reaches it.
pub(crate) fn in_own_session(command: &mut Command) {
    // SAFETY: the closure runs between fork and exec, where only async-signal-safe calls are allowed. It makes one
    // system call and touches no memory that another thread could hold locked; it does not allocate.
    unsafe {
        command.pre_exec(|| {
            rustix::process::setsid()?;
            Ok(())
        });
    }
}

/// Lets the runtime wait until `fd` is readable. To be called inside a tokio runtime.
pub(crate) fn watch(fd: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an `OwnedFd` is open for as long as it lives and always names the same descriptor; it moves into the
    // result, which hands out only shared references to it.
    unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) }.map_err(io::Error::from)
}

/// The time stamp counter.
#[cfg(target_arch = "x86_64")]
pub(crate) fn time_stamp_counter() -> u64 {
    // SAFETY: reading the counter has no precondition on any x86-64 processor in user mode of Linux, which never sets
    // CR4.TSD unless the process asked for it.
    unsafe { core::arch::x86_64::_rdtsc() }
}

/// Gives a virtual machine `memory` as its physical memory from address 0.
///
/// The memory is lent for as long as the machine lives: it must outlive `vm` and not be touched from here while a
/// processor of it runs.
#[cfg(target_arch = "x86_64")]
pub(crate) fn lend_memory(vm: &kvm_ioctls::VmFd, memory: &mut [u8]) -> Result<(), kvm_ioctls::Error> {
    let region = kvm_bindings::kvm_userspace_memory_region {
        slot: 0,
        flags: 0,
        guest_phys_addr: 0,
        memory_size: memory.len() as u64,
        userspace_addr: memory.as_mut_ptr() as u64,
    };
    // SAFETY: the region is one live allocation of exactly this length, borrowed mutably, and it is the machine's only
    // slot. The one caller (`kvm::time_loop`) owns memory and machine, drops the machine first, and reads the memory
    // only through the processor's registers.
    unsafe { vm.set_user_memory_region(region) }
}

/// Whether the child and its own children may have transparent huge pages, if the kernel lets us choose.
pub(crate) fn allow_huge_pages(command: &mut Command, allow: bool) {
    // SAFETY: between fork and exec the closure makes one system call and does not allocate.
    unsafe { command.pre_exec(move || rustix::thread::disable_transparent_huge_pages(!allow).or(Ok(()))) };
}

/// Gives the child `fd` as descriptor `number`, which is below 10 and in use in this process.
pub(crate) fn inherit(command: &mut Command, fd: impl AsFd, number: RawFd) -> io::Result<()> {
    // Moved out of the way of other descriptors that the child inherits.
    let fd = rustix::io::fcntl_dupfd_cloexec(fd, 32)?;
    // SAFETY: between fork and exec the closure makes one async-signal-safe call and does not allocate. Whatever had
    // that number is not used in the child before exec.
    unsafe { command.pre_exec(move || check(libc::dup2(fd.as_raw_fd(), number))) };
    Ok(())
}

/// Has the kernel kill the child when the returned descriptor is closed, as it is however this process ends.
///
/// The child holds the other end of a pipe as `number`, with SIGKILL as its signal for I/O. `PR_SET_PDEATHSIG` would be
/// cleared when the child changes its user.
pub(crate) fn lifeline(command: &mut Command, number: RawFd) -> io::Result<OwnedFd> {
    /// fcntl(2); the crate libc lacks it.
    const F_SETSIG: libc::c_int = 10;
    let (reader, writer) = io::pipe()?;
    inherit(command, reader, number)?;
    // SAFETY: between fork and exec the closure makes async-signal-safe calls that take only integers.
    unsafe {
        command.pre_exec(move || {
            check(libc::fcntl(number, libc::F_SETOWN, libc::getpid()))?;
            check(libc::fcntl(number, F_SETSIG, libc::SIGKILL))?;
            check(libc::fcntl(number, libc::F_SETFL, libc::O_ASYNC))
        });
    }
    Ok(writer.into())
}

/// Sends SIGSTOP to one thread of `process`, unless it has ended.
pub(crate) fn stop_thread(process: Pid, thread: i32) {
    // SAFETY: the call takes only integers.
    unsafe { libc::syscall(libc::SYS_tgkill, process.as_raw_nonzero().get(), thread, libc::SIGSTOP) };
}

/// A timer of the kernel that kills this process, even while it is stopped. It lasts as long as the process.
///
/// It runs on CLOCK_MONOTONIC, which stands still while the host sleeps: a shim that wakes up gets to pause its guest.
pub(crate) struct KillTimer(libc::timer_t);

impl KillTimer {
    pub(crate) fn new() -> io::Result<KillTimer> {
        // SAFETY: `sigevent` holds integers and a raw pointer, for which zero is valid.
        let mut event: libc::sigevent = unsafe { std::mem::zeroed() };
        (event.sigev_notify, event.sigev_signo) = (libc::SIGEV_SIGNAL, libc::SIGKILL);
        let mut timer = std::ptr::null_mut();
        // SAFETY: both pointers are to locals that outlive the call.
        check(unsafe { libc::timer_create(libc::CLOCK_MONOTONIC, &raw mut event, &raw mut timer) })?;
        Ok(KillTimer(timer))
    }

    /// Sets the time of the kill, or cancels it.
    pub(crate) fn set(&self, time: Option<Duration>) -> io::Result<()> {
        let [it_interval, it_value] = [Duration::ZERO, time.unwrap_or_default()]
            .map(|time| libc::timespec { tv_sec: time.as_secs().cast_signed(), tv_nsec: time.subsec_nanos().into() });
        let once = libc::itimerspec { it_interval, it_value };
        // SAFETY: the timer is never deleted, `once` outlives the call, and the last pointer may be null.
        check(unsafe { libc::timer_settime(self.0, libc::TIMER_ABSTIME, &raw const once, std::ptr::null_mut()) })
    }
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}
