//! A hypervisor's process, which we watch and may kill, whether we or an earlier daemon started it.
//!
//! A process id alone proves nothing, because ids are reused. A process is the recorded one only if the host has not
//! rebooted, the process started when the record says, and it runs in the VM's own directory. From then on it is held
//! by a pidfd, which never refers to another process.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use rustix::time::Timespec;
use serde::{Deserialize, Serialize};
use tokio::io::unix::AsyncFd;
use tokio::process::Child;
use tokio::sync::watch;

use crate::shim::Shim;

/// How long a killed process may take to end.
const GONE_WITHIN: Duration = Duration::from_secs(5);

/// What tells a process from all others on this host, ever.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ProcessIdentity {
    pub(crate) pid: u32,
    /// Since the host booted, in clock ticks (`/proc/PID/stat`, field 22).
    pub(crate) start_ticks: u64,
    /// The host's boot, from which those ticks count.
    pub(crate) host_boot_id: String,
}

/// A running process.
pub(crate) struct Process {
    pub(crate) identity: ProcessIdentity,
    fd: AsyncFd<OwnedFd>,
    /// Present if we are its parent, who must collect its exit status.
    child: Option<Child>,
    /// Its parent, if that is a shim.
    pub(crate) shim: Option<Box<Shim>>,
}

impl Process {
    /// Starts `command` in a session of its own.
    pub(crate) fn spawn(mut command: Command) -> io::Result<Process> {
        crate::sys::in_own_session(&mut command);
        let mut child = tokio::process::Command::from(command).spawn()?;
        let held = child
            .id()
            .ok_or_else(|| io::Error::other("the process ended before it was seen"))
            // A child that ended already is a zombie until we wait for it, so this holds the right process.
            .and_then(|pid| Process::watch(Held { fd: open_pidfd(pid)?, pid }));
        match held {
            Ok(process) => Ok(Process { child: Some(child), ..process }),
            Err(error) => {
                let _ = child.start_kill();
                Err(error)
            }
        }
    }

    /// Watches a process, whoever started it.
    pub(crate) fn watch(Held { fd, pid }: Held) -> io::Result<Process> {
        let identity = ProcessIdentity { pid, start_ticks: start_ticks(pid)?, host_boot_id: host_boot_id()? };
        Ok(Process { identity, fd: crate::sys::watch(fd)?, child: None, shim: None })
    }

    /// Watches the process that a shim has just started in `directory`; none if it has ended already.
    pub(crate) fn started_in(pid: u32, directory: &Path) -> io::Result<Option<Process>> {
        let held = Held::open(pid, || works_in(pid, directory))?;
        Ok(unless_gone(held.map(Process::watch).transpose())?.flatten())
    }

    /// Whether its shim has paused it for lack of a lease. It then answers nothing, and can only be killed.
    pub(crate) fn is_paused(&self) -> bool {
        *self.pauses().borrow()
    }

    /// Follows [`is_paused`](Self::is_paused). Closed if there is no shim.
    pub(crate) fn pauses(&self) -> watch::Receiver<bool> {
        self.shim.as_deref().map_or_else(|| watch::channel(false).1, Shim::pauses)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.identity.pid
    }

    /// Ends the process at once. One that has ended already is no error.
    pub(crate) fn kill(&self) {
        if let Err(error) = pidfd_send_signal(self.fd.get_ref(), Signal::KILL)
            && error != Errno::SRCH
        {
            tracing::warn!(pid = self.identity.pid, %error, "cannot kill the hypervisor");
        }
    }

    /// Kills it and its shim, and blocks until they are gone.
    pub(crate) fn end(&self) {
        if !end(self.fd.get_ref()) {
            tracing::error!(pid = self.identity.pid, "a process was killed and is still there");
        }
        if let Some(shim) = &self.shim {
            shim.end();
        }
    }

    /// Waits for its end, and its shim's. The status is unknown after an adoption. Dropping the future loses nothing.
    pub(crate) async fn wait(&mut self) -> Option<ExitStatus> {
        let status = self.exited().await;
        match &mut self.shim {
            Some(shim) => shim.wait().await,
            None => status,
        }
    }

    /// Waits for this process alone. The status is known only of a child.
    pub(crate) async fn exited(&mut self) -> Option<ExitStatus> {
        if let Err(error) = self.fd.readable().await {
            tracing::error!(pid = self.identity.pid, %error, "cannot watch the hypervisor");
        }
        self.child.as_mut()?.wait().await.ok()
    }
}

/// A process that this host's records speak of, held by a pidfd.
pub(crate) struct Held {
    fd: OwnedFd,
    pub(crate) pid: u32,
}

impl Held {
    /// The process of a record, if it is still that one and works in `directory`. None if it has ended, even if another
    /// process has its id by now.
    pub(crate) fn recorded(identity: &ProcessIdentity, directory: &Path) -> io::Result<Option<Held>> {
        if identity.host_boot_id != host_boot_id()? {
            return Ok(None);
        }
        let pid = identity.pid;
        Held::open(pid, || Ok(start_ticks(pid)? == identity.start_ticks && works_in(pid, directory)?))
    }

    /// First the handle, then the checks: they are then about the process that the handle holds.
    fn open(pid: u32, is_ours: impl FnOnce() -> io::Result<bool>) -> io::Result<Option<Held>> {
        // The checks come first for errors: the id may be a stranger's thread by now, for which there is no pidfd.
        let fd = open_pidfd(pid);
        if unless_gone(is_ours())? != Some(true) {
            return Ok(None);
        }
        Ok(unless_gone(fd)?.map(|fd| Held { fd, pid }))
    }

    /// The process whose id a hypervisor wrote to `pid_file`, for a daemon that was killed before it could record the
    /// process itself. It must work in `directory` and have an argument for which `is_token` holds.
    pub(crate) fn in_pid_file(
        pid_file: &Path,
        directory: &Path,
        is_token: impl Fn(&str) -> bool,
    ) -> io::Result<Option<Held>> {
        let text = unless_gone(std::fs::read(pid_file))?.unwrap_or_default();
        let Ok(pid) = String::from_utf8_lossy(&text).trim().parse::<u32>() else { return Ok(None) };
        Held::open(pid, || {
            let arguments = std::fs::read(format!("/proc/{pid}/cmdline"))?;
            Ok(String::from_utf8_lossy(&arguments).split('\0').any(is_token) && works_in(pid, directory)?)
        })
    }

    pub(crate) fn has_ended(&self) -> bool {
        poll(&mut [PollFd::new(&self.fd, PollFlags::IN)], Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
    }

    /// Kills the process and waits until it is gone; fails if it is still there after [`GONE_WITHIN`].
    pub(crate) fn end(&self) -> io::Result<()> {
        if end(&self.fd) { Ok(()) } else { Err(io::Error::other(format!("process {} cannot be killed", self.pid))) }
    }
}

fn end(pidfd: &OwnedFd) -> bool {
    if let Err(error) = pidfd_send_signal(pidfd, Signal::KILL) {
        return error == Errno::SRCH;
    }
    let limit = Timespec { tv_sec: GONE_WITHIN.as_secs().cast_signed(), tv_nsec: 0 };
    rustix::io::retry_on_intr(|| poll(&mut [PollFd::new(pidfd, PollFlags::IN)], Some(&limit)))
        .is_ok_and(|ready| ready > 0)
}

/// Only "no such process" and its equivalent in `/proc` mean that a process is gone. After any other error it may run.
fn unless_gone<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::SRCH | Errno::NOENT)) => Ok(None),
        outcome => outcome.map(Some),
    }
}

fn open_pidfd(pid: u32) -> io::Result<OwnedFd> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(pidfd_open(pid, PidfdFlags::empty())?)
}

/// Compares inodes, because the process may be in the mount namespace of an earlier run of the service.
fn works_in(pid: u32, directory: &Path) -> io::Result<bool> {
    let (cwd, directory) = (std::fs::metadata(format!("/proc/{pid}/cwd"))?, std::fs::metadata(directory)?);
    Ok((cwd.dev(), cwd.ino()) == (directory.dev(), directory.ino()))
}

fn start_ticks(pid: u32) -> io::Result<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    stat_field(&stat, 22).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "/proc/PID/stat is not as known"))
}

/// A field of `/proc/PID/stat` from the third on, numbered as in proc_pid_stat(5).
///
/// The second field is the program's name in parentheses, which may hold anything: count from its last one.
pub(crate) fn stat_field(stat: &str, number: usize) -> Option<u64> {
    let (_, fields) = stat.rsplit_once(')')?;
    fields.split_ascii_whitespace().nth(number - 3)?.parse().ok()
}

fn host_boot_id() -> io::Result<String> {
    Ok(std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sleeper(directory: &Path) -> Process {
        let mut command = Command::new("sleep");
        command.arg("600").current_dir(directory);
        let process = Process::spawn(command).unwrap();
        // `spawn` returns as soon as exec closes its descriptors; the kernel sets the new arguments a moment later, and
        // shows none in between. A hypervisor that has left a pid file is past that.
        while std::fs::read(format!("/proc/{}/cmdline", process.pid())).unwrap().is_empty() {
            std::thread::yield_now();
        }
        process
    }

    #[test]
    fn a_programs_name_does_not_shift_the_fields() {
        let fields: Vec<String> = (3..=52).map(|field| field.to_string()).collect();
        let stat = format!("1 (evil) name) ) {}", fields.join(" "));
        assert_eq!(stat_field(&stat, 22), Some(22));
        assert_eq!(stat_field("garbage", 22), None);
    }

    #[tokio::test]
    async fn a_process_is_found_again_and_a_stranger_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        let mut process = sleeper(directory.path());
        let identity = process.identity.clone();
        let find = |identity: &ProcessIdentity, at: &Path| Held::recorded(identity, at).unwrap().is_some();
        assert!(find(&identity, directory.path()));
        assert!(!find(&identity, elsewhere.path()), "works elsewhere");
        assert!(!find(
            &ProcessIdentity { start_ticks: identity.start_ticks + 1, ..identity.clone() },
            directory.path()
        ));
        assert!(!find(&ProcessIdentity { host_boot_id: "other".into(), ..identity.clone() }, directory.path()));

        let pid_file = directory.path().join("pid");
        std::fs::write(&pid_file, identity.pid.to_string()).unwrap();
        let with =
            |word: &str| Held::in_pid_file(&pid_file, directory.path(), |argument| argument == word).unwrap().is_some();
        assert!(with("600"));
        assert!(!with("60"));

        process.kill();
        let status = process.wait().await.unwrap();
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(9));
        assert!(!find(&identity, directory.path()), "has ended");
        process.kill();
    }

    #[test]
    fn an_error_of_the_host_does_not_mean_gone() {
        let look = |error: Errno| Held::open(std::process::id(), || Err(error.into())).map(|held| held.is_some()).ok();
        assert_eq!([Errno::SRCH, Errno::NOENT].map(look), [Some(false); 2]);
        assert_eq!([Errno::MFILE, Errno::NOMEM, Errno::ACCESS].map(look), [None; 3]);
    }

    #[tokio::test]
    async fn the_child_leads_a_session_of_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let mut process = sleeper(directory.path());
        let pid = Pid::from_raw(process.pid().cast_signed()).unwrap();
        assert_eq!(rustix::process::getsid(Some(pid)).unwrap(), pid);
        process.kill();
        process.wait().await;
    }
}
