//! QEMU's `microvm`: a minimal machine for Linux, with virtio devices and almost no firmware.
//!
//! Why the command line looks as it does:
//! - The machine starts paused (`-S`), so that the console is connected before the guest writes its first byte.
//! - Under TCG the kernel is told the rate of the time stamp counter; without it, three boots of four hang.
//! - ACPI stays on: a Debian kernel has no other way to find virtio-mmio devices.
//! - `pvpanic`, `panic=-1` and `-no-reboot` make a guest that panics exit instead of "running" forever.
//! - Sockets have relative names in the working directory, because a socket address holds only 108 bytes.
//! - `loglevel=3` instead of `quiet`: the kernel reports the missing PCI bus as an error, which would be the first line
//!   of every console. The guest agent restores the level of `quiet` when it starts.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use wire::agent::AGENT_PORT_NAME;

use super::qemu_disks::{self, Machine};
use super::{AGENT_SOCKET, CONSOLE_SOCKET, CONTROL_SOCKET, Guest, PID_FILE};
use crate::detect::DetectError;
use crate::event::{Accelerator, Hypervisor};
use crate::kvm;
use crate::shim::{CONSOLE_FD, NETWORK_FD};

/// QEMU's name in records and reports.
pub(crate) const KIND: &str = "qemu";
const PROGRAM: &str = "qemu-system-x86_64";
const MACHINE: &str = "microvm";
/// The first QEMU that knows `-action panic=exit-failure`.
const VERSION_MIN: (u32, u32) = (7, 1);
/// The first that has `-run-with user=` in place of `-runas`.
const VERSION_RUN_WITH: (u32, u32) = (9, 1);

/// The first that can map a file privately without opening it for writing.
const VERSION_READ_ONLY_MEMORY: (u32, u32) = (8, 2);
/// The name of the guest's memory in a migration stream.
pub(crate) const MEMORY_BLOCK: &str = "microvm.ram";
/// The flags whose values say what a guest sees of its machine.
const HARDWARE_FLAGS: [&str; 8] = ["-M", "-bios", "-cpu", "-smp", "-m", "-device", "-global", "-boot"];
/// How much of an error message of QEMU is quoted.
const SAID_CHARS_MAX: usize = 200;

/// The program that would be used: `path`, or the one found in PATH.
pub(crate) fn program(path: Option<&Path>) -> Option<PathBuf> {
    path.map(Path::to_owned).or_else(|| find_program(PROGRAM))
}

/// Tests whether QEMU can run VMs on this host. Blocks for up to two seconds.
///
/// # Errors
/// What is missing and how to install it.
pub(crate) fn detect(path: Option<&Path>) -> Result<Hypervisor, DetectError> {
    if !cfg!(target_arch = "x86_64") {
        return Err(DetectError::Architecture);
    }
    let path = program(path).ok_or(DetectError::NotInstalled)?;
    let Some(version) = parse_version(&ask(&path, &["--version"])?) else {
        return Err(DetectError::NotQemu { path });
    };
    if release(&version) < VERSION_MIN {
        return Err(DetectError::TooOld { path, version, min: VERSION_MIN });
    }
    if !ask(&path, &["-M", "help"])?.lines().any(|line| line.split_whitespace().next() == Some(MACHINE)) {
        return Err(DetectError::NoMachineType { path, machine: MACHINE });
    }
    let (accelerator, accelerator_reason) = match kvm::self_test() {
        Ok(took) => (Accelerator::Kvm, format!("the KVM self-test took {took:.1?}")),
        Err(reason) => (Accelerator::Tcg, reason.to_string()),
    };
    let has_sandbox = ask(&path, &["-sandbox", "on", "--version"]).is_ok();
    Ok(Hypervisor { kind: KIND, path, version, accelerator, accelerator_reason, has_sandbox })
}

/// The command that runs `guest`, paused until [`ControlCommand::Resume`](super::ControlCommand::Resume).
pub(crate) fn command(hypervisor: &Hypervisor, guest: &Guest<'_>) -> Command {
    let mut command = Command::new(&hypervisor.path);
    command.current_dir(guest.directory).stdin(Stdio::null());
    let derived = arguments(hypervisor.accelerator, guest);
    match guest.replayed {
        Some(hardware) => command.args(split_hardware(derived).1).args(hardware),
        None => command.args(derived),
    };
    if let Some(file) = guest.template {
        command.args(clone_arguments(&hypervisor.version, file, &memory_size(guest)));
    }
    if guest.template.is_some() || guest.replayed.is_some() {
        command.args(["-incoming", "defer"]);
    }
    if guest.options.is_some() {
        command.args(confinement(&hypervisor.version, hypervisor.has_sandbox, guest.user));
    }
    command
}

/// The arguments with which another host gives the guest the same machine. `q35` means the newest version of that machine, so
/// it is replaced by this release's. `microvm` has no versions.
pub(crate) fn hardware(hypervisor: &Hypervisor, guest: &Guest<'_>) -> Vec<String> {
    if let Some(hardware) = guest.replayed {
        return hardware.to_vec();
    }
    let (major, minor) = release(&hypervisor.version);
    let pinned = |word: OsString| {
        let word = word.to_string_lossy();
        word.strip_prefix("q35,").map_or_else(|| word.to_string(), |rest| format!("pc-q35-{major}.{minor},{rest}"))
    };
    split_hardware(arguments(hypervisor.accelerator, guest)).0.into_iter().map(pinned).collect()
}

/// The name under which every release of QEMU gives a guest the processor that `model` means here. On `microvm`, a name without a
/// revision means the latest one, which changes between releases.
pub(crate) async fn pinned_cpu_model(hypervisor: &Hypervisor, model: String) -> String {
    let path = hypervisor.path.clone();
    let known = tokio::task::spawn_blocking(move || ask(&path, &["-cpu", "help"]).ok()).await;
    known.ok().flatten().and_then(|known| latest_revision(&known, &model)).unwrap_or(model)
}

fn latest_revision(known: &str, model: &str) -> Option<String> {
    let prefix = format!("{model}-v");
    let revisions = known.split_whitespace().filter_map(|name| name.strip_prefix(&prefix)?.parse::<u32>().ok());
    revisions.max().map(|latest| format!("{prefix}{latest}"))
}

/// Whether another host's arguments describe a machine and nothing else.
pub(crate) fn is_hardware(arguments: &[String]) -> bool {
    split_hardware(arguments.iter().map(OsString::from).collect()).1.is_empty()
}

/// Returns the [`HARDWARE_FLAGS`] with their values, and the other arguments.
fn split_hardware(arguments: Vec<OsString>) -> (Vec<OsString>, Vec<OsString>) {
    let mut follows_flag = false;
    arguments.into_iter().partition(|word| {
        let is_flag = !follows_flag && HARDWARE_FLAGS.iter().any(|flag| word == flag);
        std::mem::replace(&mut follows_flag, is_flag) || is_flag
    })
}

fn memory_size(guest: &Guest<'_>) -> String {
    match guest.memory_padding {
        0 => format!("{}M", guest.memory_mib),
        padding => format!("{}K", (guest.memory_mib << 10) + (padding >> 10)),
    }
}

fn arguments(accelerator: Accelerator, guest: &Guest<'_>) -> Vec<OsString> {
    let socket = |id: &str, path: &str| format!("socket,id={id},path={path},server=on,wait=off");
    let cpu = match accelerator {
        // Without `enforce`, QEMU would leave out the features of the model that this host lacks.
        Accelerator::Kvm => &guest.cpu_model.map_or("host".to_owned(), |model| format!("{model},enforce")),
        // With `arat` the guest's timers need no periodic tick: an idle guest costs a fifth.
        // The other flags complete x86-64-v2, without which the C library of RHEL 9 does not start.
        Accelerator::Tcg => "qemu64,+arat,+ssse3,+sse4.1,+sse4.2,+popcnt",
    };
    let machine = Machine::of(guest.options);
    let (accel, console) = match guest.options {
        None => (accelerator.to_string(), socket("console", CONSOLE_SOCKET)),
        Some(_) => (bounded(accelerator, machine).to_owned(), format!("socket,id=console,fd={CONSOLE_FD}")),
    };
    let mut arguments = Vec::new();
    let mut add = |words: &[&str]| arguments.extend(words.iter().map(OsString::from));
    add(&["-nodefaults", "-no-user-config", "-display", "none", "-S"]);
    add(&["-name", guest.token, "-pidfile", PID_FILE]);
    add(&machine.arguments());
    if machine == Machine::Micro {
        // QEMU's default depends on the accelerator.
        add(&["-M", if guest.rtc { "rtc=on" } else { "rtc=off" }]);
    }
    add(&["-accel", &accel, "-cpu", cpu]);
    add(&["-smp", &guest.cpus.to_string(), "-m", &memory_size(guest)]);
    add(&["-device", "pvpanic", "-action", "panic=exit-failure"]);
    add(&["-chardev", &socket("control", CONTROL_SOCKET), "-qmp", "chardev:control"]);
    add(&["-chardev", &console, "-serial", "chardev:console"]);
    add(&["-chardev", &socket("agent", AGENT_SOCKET), "-device", &machine.virtio("serial")]);
    add(&["-device", &format!("virtserialport,chardev=agent,name={AGENT_PORT_NAME}")]);
    if let Some(options) = guest.options {
        add(&["-netdev", &format!("socket,id=network,fd={NETWORK_FD}")]);
        add(&["-device", &format!("{},netdev=network,mac={}", machine.virtio("net"), guestnet::GUEST_MAC)]);
        add(&["-device", &machine.virtio("rng")]);
        arguments.extend(qemu_disks::arguments(machine, guest.disks, &options.limits));
    }
    if let Some(boot) = guest.boot {
        arguments.extend(["-append".into(), kernel_command_line(accelerator, guest).into()]);
        arguments.extend(["-kernel".into(), boot.kernel.clone().into_os_string()]);
        arguments.extend(["-initrd".into(), boot.initrd.clone().into_os_string()]);
    }
    arguments
}

/// Maps the template's memory copy-on-write, as in QEMU's docs/system/vm-templating.rst.
fn clone_arguments(version: &str, template: &Path, memory_size: &str) -> [OsString; 4] {
    let access = if release(version) < VERSION_READ_ONLY_MEMORY { "" } else { "readonly=on,rom=off," };
    let mut memory =
        OsString::from(format!("memory-backend-file,id={MEMORY_BLOCK},size={memory_size},share=off,{access}mem-path="));
    memory.push(qemu_disks::escaped(template));
    ["-object".into(), memory, "-M".into(), format!("memory-backend={MEMORY_BLOCK}").into()]
}

/// By default TCG keeps up to 1 GiB of translated code, which is more than a VM's memory limit allows.
fn bounded(accelerator: Accelerator, machine: Machine) -> &'static str {
    match (accelerator, machine) {
        (Accelerator::Kvm, _) => "kvm",
        (Accelerator::Tcg, Machine::Micro) => "tcg,tb-size=96",
        (Accelerator::Tcg, Machine::System) => "tcg,tb-size=128",
    }
}

fn confinement(version: &str, has_sandbox: bool, user: Option<u32>) -> Vec<String> {
    let mut arguments = match user {
        None => Vec::new(),
        Some(id) if release(version) < VERSION_RUN_WITH => vec!["-runas".into(), format!("{id}:{id}")],
        Some(id) => vec!["-run-with".into(), format!("user={id}:{id}")],
    };
    if has_sandbox {
        // The filter is installed before the user is changed. Afterwards the kernel refuses such calls anyway.
        let setuid = if user.is_some() { "allow" } else { "deny" };
        let filter = format!("on,obsolete=deny,elevateprivileges={setuid},spawn=deny,resourcecontrol=deny");
        arguments.extend(["-sandbox".into(), filter]);
    }
    arguments
}

fn kernel_command_line(accelerator: Accelerator, guest: &Guest<'_>) -> String {
    let clock = match accelerator {
        Accelerator::Kvm => String::new(),
        Accelerator::Tcg if guest.tsc_khz == 0 => String::new(),
        Accelerator::Tcg => format!(" tsc=reliable tsc_early_khz={}", guest.tsc_khz),
    };
    let (name, node) = (guest.name, guest.node);
    // Against fragmentation, Linux sometimes keeps 2 MiB more free, which is all that the smallest guest has. Setting the scale
    // to its default undoes what the kernel has set aside while it booted.
    let memory = "sysctl.vm.watermark_boost_factor=0 sysctl.vm.watermark_scale_factor=10";
    format!("console=ttyS0 loglevel=3 cryptomgr.notests panic=-1{clock} {memory} muster.name={name} muster.node={node}")
}

/// From `QEMU emulator version 7.2.22 (Debian 1:7.2+dfsg-7+deb12u18+b3)`.
fn parse_version(said: &str) -> Option<String> {
    let rest = said.strip_prefix("QEMU emulator version ")?;
    let version = rest.split_ascii_whitespace().next()?;
    version.starts_with(|first: char| first.is_ascii_digit()).then(|| version.chars().take(32).collect())
}

/// Major and minor number of a version such as `7.2.22`.
pub(crate) fn release(version: &str) -> (u32, u32) {
    compute::qemu_release(version)
}

/// What QEMU prints when called with `arguments`.
fn ask(path: &Path, arguments: &[&str]) -> Result<String, DetectError> {
    let output = Command::new(path).args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| DetectError::CannotRun { path: path.to_owned(), cause: error.to_string() })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    let stderr = stderr.trim().replace('\n', "; ").chars().take(SAID_CHARS_MAX).collect();
    Err(DetectError::Failed { path: path.to_owned(), arguments: arguments.join(" "), status: output.status, stderr })
}

fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(name)).find(|candidate| candidate.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::BootFiles;

    #[test]
    fn a_processor_model_is_pinned_to_its_latest_revision() {
        let known = "x86 EPYC (alias configured by machine type)\nx86 EPYC-IBPB (alias of EPYC-v2)\n  EPYC-v10 AMD\n\
                     x86 EPYC-v2 AMD\nx86 EPYC-Rome-v11 AMD";
        let pinned = ["EPYC", "EPYC-v2", "EPYC-IBPB"].map(|model| latest_revision(known, model));
        assert_eq!(pinned, [Some("EPYC-v10".to_owned()), None, None]);
    }

    #[test]
    fn the_command_line_is_the_one_that_was_measured() {
        let boot = BootFiles {
            kernel: "/i/kernel".into(),
            initrd: "/i/initrd".into(),
            modules: "/i/modules".into(),
            missing_drivers: Vec::new(),
        };
        let guest = Guest {
            template: None,
            rtc: true,
            directory: Path::new("/vms/7"),
            token: "muster-vm-7",
            boot: Some(&boot),
            options: None,
            disks: &[],
            user: None,
            cpus: 2,
            memory_mib: 128,
            memory_padding: 0,
            cpu_model: None,
            replayed: None,
            name: "web",
            node: "n1",
            tsc_khz: 2_500_000,
        };
        let line = |accelerator| {
            let words = arguments(accelerator, &guest);
            words.iter().map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            line(Accelerator::Tcg),
            "-nodefaults -no-user-config -display none -S -name muster-vm-7 -pidfile hypervisor.pid \
             -M microvm -bios qboot.rom -no-reboot -M rtc=on -accel tcg -cpu qemu64,+arat,+ssse3,+sse4.1,+sse4.2,+popcnt \
             -smp 2 -m 128M -device pvpanic -action panic=exit-failure \
             -chardev socket,id=control,path=control.sock,server=on,wait=off -qmp chardev:control \
             -chardev socket,id=console,path=console.sock,server=on,wait=off -serial chardev:console \
             -chardev socket,id=agent,path=agent.sock,server=on,wait=off -device virtio-serial-device \
             -device virtserialport,chardev=agent,name=org.muster.agent \
             -append console=ttyS0 loglevel=3 cryptomgr.notests panic=-1 tsc=reliable tsc_early_khz=2500000 \
             sysctl.vm.watermark_boost_factor=0 sysctl.vm.watermark_scale_factor=10 \
             muster.name=web muster.node=n1 -kernel /i/kernel -initrd /i/initrd"
        );
        assert!(line(Accelerator::Kvm).contains("-accel kvm -cpu host"));
        assert!(!line(Accelerator::Kvm).contains("tsc"));

        let hypervisor = Hypervisor {
            kind: KIND,
            path: PROGRAM.into(),
            version: "7.2.22".into(),
            accelerator: Accelerator::Kvm,
            accelerator_reason: String::new(),
            has_sandbox: false,
        };
        let recorded = hardware(&hypervisor, &Guest { memory_padding: 8 << 10, cpu_model: Some("EPYC"), ..guest });
        assert!(
            recorded.join(" ").starts_with("-M microvm -bios qboot.rom -M rtc=on -cpu EPYC,enforce -smp 2 -m 131080K")
        );
        // A host that would derive another machine gives the guest the recorded one.
        let replay = command(&hypervisor, &Guest { rtc: false, replayed: Some(&recorded), ..guest });
        let (replayed, rest) = split_hardware(replay.get_args().map(ToOwned::to_owned).collect());
        assert_eq!(replayed, recorded.iter().map(OsString::from).collect::<Vec<_>>());
        assert!(rest.contains(&"-no-reboot".into()) && rest.ends_with(&["-incoming".into(), "defer".into()]));
    }

    #[test]
    fn each_release_is_told_the_user_in_its_own_way() {
        assert_eq!(confinement("9.0.2", false, Some(7)), ["-runas", "7:7"]);
        assert_eq!(confinement("10.0.0", false, Some(7)), ["-run-with", "user=7:7"]);
        assert!(confinement("7.2.22", true, None)[1].contains("elevateprivileges=deny"));
    }

    #[test]
    fn versions_are_read_and_other_programs_refused() {
        let debian = "QEMU emulator version 7.2.22 (Debian 1:7.2+dfsg-7+deb12u18+b3)\nCopyright";
        assert_eq!(parse_version(debian).as_deref(), Some("7.2.22"));
        assert_eq!(parse_version("sleep (GNU coreutils) 9.1"), None);
        let refusal = |path: &str| detect(Some(Path::new(path))).unwrap_err().to_string();
        assert_eq!(refusal("/bin/true"), "/bin/true is not QEMU: install qemu-system-x86");
        assert!(refusal("/no/such/qemu").starts_with("cannot run /no/such/qemu: "));
    }

    /// A program that says what QEMU says.
    fn pretender(directory: &Path, version: &str, machine: &str) -> PathBuf {
        let path = directory.join(format!("qemu-{version}-{machine}"));
        let text = format!(
            "#!/bin/sh\ncase $1 in\n--version) echo 'QEMU emulator version {version} (Debian 1:{version})' ;;\n\
             *) echo 'Supported machines are:'; echo '{machine}   a machine (i386)' ;;\nesac\n"
        );
        // A child writes it. Were it open here, a fork of another test could hold it open still when it is run (`ETXTBSY`).
        let write = r#"printf %s "$1" > "$2" && chmod 755 "$2""#;
        assert!(Command::new("sh").args(["-c", write, "sh", &text]).arg(&path).status().unwrap().success());
        path
    }

    #[test]
    fn a_qemu_that_cannot_run_vms_is_refused_with_what_to_install() {
        let directory = tempfile::tempdir().unwrap();
        let detect = |version, machine| detect(Some(&pretender(directory.path(), version, machine)));
        for old in ["2.11.1", "6.2.0", "7.0.0"] {
            let reason = detect(old, MACHINE).unwrap_err().to_string();
            assert!(reason.ends_with("VMs need 7.1 or newer: upgrade qemu-system-x86"), "{reason}");
        }
        for good in ["7.1.0", "8.2.2", "10.0.50"] {
            assert_eq!(detect(good, MACHINE).unwrap().version, good);
        }
        let reason = detect("8.2.2", "q35").unwrap_err().to_string();
        assert!(reason.contains("does not have the machine type `microvm`"), "{reason}");
    }
}
