//! Hypervisors that a killed daemon left running, for those who do not take them over.

use std::io;
use std::path::Path;

use base::VmId;
use tokio::time::Instant;

use crate::backend::{Control, ControlCommand, PID_FILE};
use crate::confinement::cgroup;
use crate::launch::token_prefix;
use crate::process::Held;
use crate::record::{self, Record};
use crate::supervisor::{PRESS_EVERY, TICK, UNCLEAN};
use crate::write_out::{LastingDisks, WriteOut};

/// Ends the hypervisors that a daemon which is no longer running left behind in its VM directory; returns how many.
/// Only processes that the records identify are ended, so a reused process id does no harm. Blocks until they are gone.
/// Guests with disks that outlast them are powered off, the others are killed.
///
/// # Errors
/// A directory that cannot be read, or a process that cannot be examined or ended.
pub fn end_leftovers(vms: &Path) -> io::Result<usize> {
    let ids = vm_ids(vms)?.into_iter();
    // All guests power off at the same time. An error with one VM does not spare the others.
    std::thread::scope(|scope| {
        let threads: Vec<_> = ids.map(|id| scope.spawn(move || end_one(&record::directory(vms, id), id))).collect();
        threads.into_iter().map(|thread| thread.join().expect("ending a VM does not panic").map(usize::from)).sum()
    })
}

/// Whether a hypervisor runs in a daemon's VM directory. One that cannot be examined does not count.
#[must_use]
pub fn has_hypervisors(vms: &Path) -> bool {
    vm_ids(vms).unwrap_or_default().into_iter().any(|id| {
        let directory = record::directory(vms, id);
        let record = Record::read(&directory).ok().flatten();
        hypervisor(record.as_ref(), &directory, id).is_ok_and(|held| held.is_some())
    })
}

fn vm_ids(vms: &Path) -> io::Result<Vec<VmId>> {
    let entries = match std::fs::read_dir(vms) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    Ok(entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok().map(VmId)).collect())
}

fn hypervisor(record: Option<&Record>, directory: &Path, id: VmId) -> io::Result<Option<Held>> {
    match record.and_then(|record| record.process.as_ref()) {
        Some(identity) => Held::recorded(identity, directory),
        None => unrecorded(directory, id),
    }
}

fn end_one(directory: &Path, id: VmId) -> io::Result<bool> {
    let record = Record::read(directory).ok().flatten();
    let held = hypervisor(record.as_ref(), directory, id)?;
    held.iter().try_for_each(|hypervisor| end_guest(hypervisor, directory))?;
    record.iter().try_for_each(|record| end_shim(record, directory))?;
    Ok(held.is_some())
}

/// Ends the shim of `record` if it still runs, and removes its cgroup.
pub(crate) fn end_shim(record: &Record, directory: &Path) -> io::Result<()> {
    let Some(shim) = &record.shim else { return Ok(()) };
    Held::recorded(&shim.process, directory)?.iter().try_for_each(Held::end)?;
    cgroup::remove(shim.cgroup.as_deref());
    Ok(())
}

/// Ends a hypervisor, after its guest has had the chance to write out its lasting disks.
fn end_guest(hypervisor: &Held, directory: &Path) -> io::Result<()> {
    if let Some(disks) = LastingDisks::of(directory).filter(|_| !crate::migration::is_halted(directory)) {
        let wait = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(power_off(hypervisor, directory, disks))
        };
        // The caller's thread may belong to a runtime already.
        let outcome = std::thread::scope(|scope| scope.spawn(wait).join().expect("powering off does not panic"));
        if let Err(error) = outcome {
            tracing::warn!(directory = %directory.display(), %error, "{UNCLEAN}");
        }
    }
    hypervisor.end()
}

/// Presses the power button until the hypervisor has exited.
async fn power_off(hypervisor: &Held, directory: &Path, disks: LastingDisks) -> io::Result<()> {
    let control = Control::connect(directory).await?;
    let mut press = Instant::now();
    let mut write_out = WriteOut::new(press + disks.grace);
    while !hypervisor.has_ended() {
        let now = Instant::now();
        write_out.poll(&control, now);
        if now >= write_out.deadline() {
            return Err(io::ErrorKind::TimedOut.into());
        }
        if now >= press {
            press = now + PRESS_EVERY;
            control.request(ControlCommand::PowerDown);
        }
        tokio::time::sleep(TICK).await;
    }
    Ok(())
}

/// The hypervisor that runs in `directory` although no readable record names it.
fn unrecorded(directory: &Path, id: VmId) -> io::Result<Option<Held>> {
    let prefix = token_prefix(id);
    Held::in_pid_file(&directory.join(PID_FILE), directory, |argument| argument.starts_with(&prefix))
}

/// The record of VM `id`. A damaged one, as a power cut may leave behind, is removed, and so is a hypervisor that may
/// still run: without the record nobody knows which start of the VM it is.
///
/// # Errors
/// A file that cannot be read, or only by a newer muster.
pub(crate) fn read_or_repair(directory: &Path, id: VmId) -> io::Result<Option<Record>> {
    match Record::read(directory) {
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            tracing::warn!(vm = %id, %error, "the record of this VM is removed; the VM starts without it");
            if let Some(process) = unrecorded(directory, id)? {
                tracing::warn!(vm = %id, pid = process.pid, "ending a hypervisor that has no readable record");
                end_guest(&process, directory)?;
            }
            Record::discard(directory).map(|()| None)
        }
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use base::{VmEpoch, VmIncarnation};

    use super::*;
    use crate::process::Process;

    /// Something that runs in a VM's directory and has its token, as a hypervisor does.
    fn hypervisor(directory: &Path, id: VmId) -> Process {
        std::fs::create_dir_all(directory).unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "echo $$ > hypervisor.pid.new; mv hypervisor.pid.new hypervisor.pid; read forever < fifo"]);
        command.arg(format!("{}1-1", token_prefix(id))).current_dir(directory);
        assert!(Command::new("mkfifo").arg(directory.join("fifo")).status().unwrap().success());
        let process = Process::spawn(command).unwrap();
        while !directory.join(PID_FILE).exists() {
            std::thread::yield_now();
        }
        process
    }

    #[tokio::test]
    async fn what_the_records_name_is_ended_and_a_reused_process_id_is_not() {
        let vms = tempfile::tempdir().unwrap();
        let mut processes = Vec::new();
        for id in [1, 2, 3].map(VmId) {
            let directory = record::directory(vms.path(), id);
            let process = hypervisor(&directory, id);
            let mut record = Record::new(id, "web", VmEpoch(1), VmIncarnation(1));
            (record.live, record.process) = (true, Some(process.identity.clone()));
            match (id, &mut record.process) {
                // Its daemon was killed before it could record the process.
                (VmId(2), process) => *process = None,
                // The recorded process has ended, and another one has its id.
                (VmId(3), Some(identity)) => identity.start_ticks -= 1,
                _ => {}
            }
            record.write(&directory).unwrap();
            processes.push(process);
        }
        assert_eq!(end_leftovers(vms.path()).unwrap(), 2);
        assert_eq!(end_leftovers(vms.path()).unwrap(), 0);
        assert_eq!(end_leftovers(&vms.path().join("none")).unwrap(), 0);
        let identity = processes[2].identity.clone();
        assert!(
            Held::recorded(&identity, &record::directory(vms.path(), VmId(3))).unwrap().is_some(),
            "a stranger died"
        );
        for mut process in processes {
            process.kill();
            process.wait().await;
        }
    }

    #[tokio::test]
    async fn a_torn_record_is_removed_with_what_it_may_have_stood_for() {
        let vms = tempfile::tempdir().unwrap();
        let id = VmId(7);
        let directory = record::directory(vms.path(), id);
        let mut process = hypervisor(&directory, id);
        for torn in ["", "{\"version\": 1, \"id\""] {
            std::fs::write(directory.join("record.json"), torn).unwrap();
            assert_eq!(read_or_repair(&directory, id).unwrap(), None);
            assert!(!directory.join("record.json").exists());
        }
        let status = process.wait().await.unwrap();
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(9));
        // Of a newer release: nothing is touched.
        std::fs::write(directory.join("record.json"), "{\"version\": 9}").unwrap();
        assert!(read_or_repair(&directory, id).is_err());
        assert!(directory.join("record.json").exists());
    }
}
