//! The least that QEMU needs to move a guest: a second process, the root disk mirrored over NBD, and the memory over a socket.
//!
//! The guest has the machine, the kernel and the root disk of one of muster's, but a shell as init, and no network or agent.
//! Nothing is encrypted, and nobody has to agree on the outcome.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testkit::{Process, run, wait_until};

use crate::{PATIENCE, Timing};

/// The size of the memory includes muster's padding, without which emulated QEMU 7.2 corrupts a guest that moves.
const KEPT: [&str; 9] = ["-M", "-bios", "-accel", "-cpu", "-smp", "-m", "-kernel", "-initrd", "-append"];
const INIT: &str = r#" rdinit=/bin/sh -- -c "while echo it runs; do sleep 1; done""#;
const OWN_ARGUMENTS: &str = "-nodefaults -no-user-config -display none -no-reboot -serial stdio \
                             -qmp unix:qmp.sock,server=on,wait=off -device virtio-blk-device,drive=root \
                             -drive if=none,id=root,node-name=disk,format=raw,discard=unmap,cache=unsafe,file=root.disk";
/// The default of `vm.move.rate.bytes`.
const RATE_BYTES: u64 = 256 << 20;
/// The pause that muster accepts at first.
const DOWNTIME_LIMIT_MS: u64 = 30;
/// `wait_until()` looks too seldom for a measured time.
const CONNECT_PAUSE: Duration = Duration::from_millis(1);

pub struct BareGuest {
    line: Vec<String>,
    folder: PathBuf,
    root_bytes: u64,
    moves: usize,
    qemu: Qemu,
}

impl BareGuest {
    /// Takes the machine, the kernel and a copy of the root disk from a running hypervisor.
    pub fn boot_like(hypervisor: u32, folder: &Path) -> Result<BareGuest> {
        let words = std::fs::read_to_string(format!("/proc/{hypervisor}/cmdline"))?;
        let words: Vec<&str> = words.split('\0').collect();
        let mut line = vec![words[0].to_owned()];
        line.extend(OWN_ARGUMENTS.split(' ').map(String::from));
        for pair in words.windows(2).filter(|pair| KEPT.contains(&pair[0])) {
            line.extend([pair[0].to_owned(), pair[1].to_owned() + if pair[0] == "-append" { INIT } else { "" }]);
        }
        println!("bare QEMU: {}", line.join(" "));

        let directory = folder.join("bare-0");
        std::fs::create_dir(&directory)?;
        let root = directory.join("root.disk");
        let original = root_disk_of(hypervisor)?;
        let copied = run("cp", &[&original.to_string_lossy(), &root.to_string_lossy()], Stdio::null(), PATIENCE)?;
        ensure!(copied.status.success(), "{}", copied.text());
        let qemu = Qemu::start(&line, &[], directory)?;
        qemu.await_output()?;
        Ok(BareGuest { line, folder: folder.to_owned(), root_bytes: root.metadata()?.len(), moves: 0, qemu })
    }

    /// Moves it to a new process. The total time lasts from the start of that until the guest runs there.
    pub fn move_on(&mut self) -> Result<Timing> {
        self.moves += 1;
        let directory = self.folder.join(format!("bare-{}", self.moves));
        let nbd = json!({ "path": directory.join("nbd.sock") });
        let memory = json!({ "uri": format!("unix:{}/memory.sock", directory.display()) });
        let began = Instant::now();
        std::fs::create_dir(&directory)?;
        File::create(directory.join("root.disk"))?.set_len(self.root_bytes)?;
        let mut target = Qemu::start(&self.line, &["-incoming", "defer"], directory)?;
        target.execute("nbd-server-start", &json!({ "addr": { "type": "unix", "data": nbd } }))?;
        let export = json!({ "type": "nbd", "id": "root", "node-name": "disk", "writable": true });
        target.execute("block-export-add", &export)?;
        target.execute("migrate-incoming", &memory)?;

        let source = &mut self.qemu;
        source.mirror_root(&nbd["path"])?;
        let stopped = source.send_memory(&memory)?;
        let resumed = time_of(&target.await_event("RESUME")?)?;
        let total = began.elapsed();

        let source = std::mem::replace(&mut self.qemu, target);
        let directory = source.directory.clone();
        drop(source);
        std::fs::remove_dir_all(directory)?;
        self.qemu.execute("nbd-server-stop", &json!({}))?;
        self.qemu.await_output()?;
        Ok(Timing { total, pause: resumed.saturating_sub(stopped) })
    }
}

/// The root disk of a running hypervisor. Its name is removed after the start, so only the descriptor leads to it.
fn root_disk_of(hypervisor: u32) -> Result<PathBuf> {
    let is_root = |link: &PathBuf| link.read_link().is_ok_and(|file| file.to_string_lossy().contains("/root.disk"));
    let mut descriptors = std::fs::read_dir(format!("/proc/{hypervisor}/fd"))?.flatten().map(|entry| entry.path());
    descriptors.find(is_root).context("the hypervisor has no root disk")
}

/// A process with its monitor.
struct Qemu {
    process: Process,
    directory: PathBuf,
    monitor: BufReader<UnixStream>,
    /// Those that have arrived, and that nobody has waited for yet.
    events: Vec<Value>,
}

impl Qemu {
    fn start(line: &[String], more: &[&str], directory: PathBuf) -> Result<Qemu> {
        let mut command = Command::new(&line[0]);
        command.args(&line[1..]).args(more).current_dir(&directory);
        let mut process = Process::start(&mut command, "qemu", &directory)?;
        let began = Instant::now();
        let stream = loop {
            match UnixStream::connect(directory.join("qmp.sock")) {
                Ok(stream) => break stream,
                Err(error) if began.elapsed() > PATIENCE => bail!("QEMU has no monitor: {error}"),
                Err(_) => process.ensure_running()?,
            }
            std::thread::sleep(CONNECT_PAUSE);
        };
        stream.set_read_timeout(Some(PATIENCE))?;
        let mut qemu = Qemu { process, directory, monitor: BufReader::new(stream), events: Vec::new() };
        qemu.read().context("QEMU does not greet")?;
        qemu.execute("qmp_capabilities", &json!({}))?;
        Ok(qemu)
    }

    fn await_output(&self) -> Result<()> {
        wait_until(PATIENCE, "the guest writes", || {
            ensure!(self.process.output().contains("it runs"), "{}", self.process.last_words());
            Ok(())
        })
    }

    /// Returns once the copy behind the NBD server at `path` has caught up.
    fn mirror_root(&mut self, path: &Value) -> Result<()> {
        let server = json!({ "type": "unix", "path": path });
        let copy =
            json!({ "node-name": "copy", "driver": "nbd", "discard": "unmap", "server": server, "export": "disk" });
        self.execute("blockdev-add", &copy)?;
        let job = json!({ "job-id": "mirror", "device": "root", "target": "copy", "sync": "top", "copy-mode": "write-blocking" });
        self.execute("blockdev-mirror", &job)?;
        self.await_event("BLOCK_JOB_READY").map(drop)
    }

    /// Copies the memory, and ends the mirror in the pause. Returns the time at which the guest was halted.
    fn send_memory(&mut self, address: &Value) -> Result<Duration> {
        let capabilities =
            ["events", "pause-before-switchover"].map(|name| json!({ "capability": name, "state": true }));
        self.execute("migrate-set-capabilities", &json!({ "capabilities": capabilities }))?;
        let parameters = json!({ "max-bandwidth": RATE_BYTES, "downtime-limit": DOWNTIME_LIMIT_MS });
        self.execute("migrate-set-parameters", &parameters)?;
        self.execute("migrate", address)?;
        loop {
            match self.await_event("MIGRATION")?["data"]["status"].as_str() {
                Some("pre-switchover") => break,
                Some("setup" | "active") => {}
                other => bail!("the migration is {other:?}: {}", self.process.last_words()),
            }
        }
        self.execute("block-job-cancel", &json!({ "device": "mirror" }))?;
        self.await_event("BLOCK_JOB_COMPLETED")?;
        self.execute("migrate-continue", &json!({ "state": "pre-switchover" }))?;
        time_of(&self.await_event("STOP")?)
    }

    fn execute(&mut self, command: &str, arguments: &Value) -> Result<()> {
        let request = json!({ "execute": command, "arguments": arguments }).to_string();
        self.monitor.get_mut().write_all(request.as_bytes())?;
        loop {
            let message = self.read().with_context(|| format!("QEMU does not answer {command}"))?;
            if message["event"].is_null() {
                ensure!(message["error"].is_null(), "QEMU refuses {command}: {message}");
                return Ok(());
            }
            self.events.push(message);
        }
    }

    fn await_event(&mut self, name: &str) -> Result<Value> {
        loop {
            if let Some(index) = self.events.iter().position(|event| event["event"] == name) {
                return Ok(self.events.remove(index));
            }
            let event = self.read().with_context(|| format!("there is no {name} after {:?}", self.events))?;
            self.events.push(event);
        }
    }

    fn read(&mut self) -> Result<Value> {
        let mut line = String::new();
        ensure!(self.monitor.read_line(&mut line)? > 0, "QEMU has ended: {}", self.process.last_words());
        Ok(serde_json::from_str(&line)?)
    }
}

/// By the host's clock, since 1970.
fn time_of(event: &Value) -> Result<Duration> {
    let part = |unit: &str| event["timestamp"][unit].as_u64().with_context(|| format!("there is no time in {event}"));
    Ok(Duration::from_secs(part("seconds")?) + Duration::from_micros(part("microseconds")?))
}
