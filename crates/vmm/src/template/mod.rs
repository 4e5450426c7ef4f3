//! Saves a running guest to one file, and continues clones from it. [`Template`] describes the file.

mod cpu_features;
mod stream;

use std::fs::{File, Permissions};
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::LazyLock;

use base::{ClusterVersion, VmId};
use compute::{Extent, Template, VmSpec};
use guest_protocol::Request;
use serde_json::json;
use tokio::task::spawn_blocking;

pub(crate) use self::cpu_features::CpuFeatures;
use crate::disks::monitor::Monitor;
use crate::disks::{check_space, saved};
use crate::launch::{HypervisorFailure, LaunchError};
use crate::migration::machine::Machine;
use crate::{Accelerator, Hypervisor, Vmm};

/// Each part of the file begins at a multiple of this, and is padded to one of a sector.
const ALIGNMENT: u64 = 64 << 10;
const SECTOR_BYTES: u64 = 512;
const RELEASE_TRIES: u32 = 10;

static PROCESSOR: LazyLock<String> = LazyLock::new(|| {
    let info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let field = |name| {
        info.lines()
            .filter_map(|line| line.split_once(':'))
            .find(|(key, _)| key.trim() == name)
            .map_or("?", |(_, value)| value.trim())
    };
    format!("{} (family {}, model {})", field("model name"), field("cpu family"), field("model"))
});

/// The model of this host's processor.
#[must_use]
pub fn processor() -> &'static str {
    &PROCESSOR
}

/// `microvm` has no versioned machine types. The processor matters under emulation too, because a guest counts its cycles.
fn platform(hypervisor: &Hypervisor) -> String {
    let (major, minor) = crate::backend::qemu::release(&hypervisor.version);
    format!("QEMU {major}.{minor} with {} on {}", hypervisor.accelerator, *PROCESSOR)
}

pub(crate) fn check_platform(template: &Template, hypervisor: &Hypervisor) -> Result<(), LaunchError> {
    let here = platform(hypervisor);
    if template.platform == here {
        Ok(())
    } else {
        Err(LaunchError::OtherPlatform { saved: template.platform.clone(), here })
    }
}

/// QEMU before 8.2 opens the file for writing, although it maps it privately.
pub(crate) fn allow_mapping(file: &Path) -> io::Result<()> {
    std::fs::set_permissions(file, Permissions::from_mode(0o600))
}

/// The parts of a template's file that a clone's start needs in memory.
pub(crate) struct SavedState {
    /// The state of the processors and devices.
    stream: Vec<u8>,
    /// Unknown for guests that were emulated, or saved below cluster version 5.
    cpu_features: Option<CpuFeatures>,
}

impl SavedState {
    pub(crate) async fn read(template: &Template, file: &Path) -> io::Result<SavedState> {
        let file = File::open(file)?;
        let Template { state, cpu_features, .. } = *template;
        let read = move || {
            let cpu_features = cpu_features.map(|extent| read_extent(&file, extent)).transpose()?;
            let cpu_features = cpu_features.as_deref().map(CpuFeatures::decode);
            Ok(SavedState { stream: read_extent(&file, state)?, cpu_features })
        };
        spawn_blocking(read).await?
    }

    pub(crate) fn has_rtc(&self) -> bool {
        stream::has_rtc(&self.stream)
    }

    /// Gives the state to a waiting hypervisor, unless its processor lacks features that the guest may use.
    pub(crate) async fn load(self, directory: &Path) -> Result<(), HypervisorFailure> {
        let mut monitor = Monitor::connect(directory).await.map_err(HypervisorFailure::NotLoaded)?;
        if let Some(saved) = &self.cpu_features {
            let here = CpuFeatures::of_host(&mut monitor).await.map_err(HypervisorFailure::NotLoaded)?;
            let missing = here.lacks(saved);
            if !missing.is_empty() {
                return Err(HypervisorFailure::LacksCpuFeatures(missing));
            }
        }
        let migrate = async {
            let mut incoming = monitor.begin_migration("migrate-incoming").await?;
            spawn_blocking(move || incoming.write_all(&self.stream)).await??;
            monitor.finish_migration().await
        };
        migrate.await.map_err(HypervisorFailure::NotLoaded)
    }
}

fn read_extent(mut file: &File, extent: Extent) -> io::Result<Vec<u8>> {
    file.seek(SeekFrom::Start(extent.offset))?;
    let mut bytes = Vec::new();
    file.take(extent.bytes).read_to_end(&mut bytes)?;
    Ok(bytes)
}

impl Vmm {
    /// Saves a guest to the empty `file`, in a form that all nodes read at `version`. If `stays_halted`, its programs then
    /// wait for [`Vmm::release`].
    ///
    /// # Errors
    /// The guest does not run here or does not answer, or the disk is full. Its programs then continue.
    pub async fn save(
        &self,
        vm: VmId,
        spec: &VmSpec,
        file: &File,
        stays_halted: bool,
        version: ClusterVersion,
    ) -> io::Result<Template> {
        let hypervisor = self.host.hypervisor().await.map_err(io::Error::other)?;
        let directory = &self.host.directory(vm);
        check_space(directory, (spec.memory_mib << 20) + 2 * spec.imported_image().map_or(0, |image| image.bytes))?;
        let _turn = self.host.volumes.monitor_turn(vm).await;
        if crate::migration::is_halted(directory) {
            return Err(io::Error::other("the VM is moving to another node"));
        }
        // An older release has recorded none, and has given the guest neither padding nor a model.
        let machine = Machine::read(directory).ok();
        let memory_padding = machine.as_ref().map(|machine| machine.memory_padding).filter(|bytes| *bytes > 0);
        let cpu_model = machine.and_then(|machine| machine.cpu_model);
        let memory_bytes = (spec.memory_mib << 20) + memory_padding.unwrap_or(0);
        let mut monitor = Monitor::connect(directory).await.map_err(|error| {
            io::Error::other(format!("{error}; a VM that an older release has started must be restarted first"))
        })?;
        let captured = async {
            self.ask(vm, Request::Halt).await?;
            monitor.execute("stop", json!({})).await?;
            let root = saved::copy(&mut monitor, directory, saved::ROOT).await?;
            check_space(directory, spec.memory_mib << 20)?;
            io::Result::Ok((root, save_memory(&mut monitor, file, memory_bytes).await?))
        };
        let captured = captured.await;
        let continued = monitor.execute("cont", json!({})).await;
        if !stays_halted {
            self.release(vm).await;
        }
        let packed = async {
            let (mut root, state) = captured?;
            continued?;
            let state = append(file, io::Cursor::new(state)).await?;
            let mut disks = Vec::new();
            for serial in saved::SERIALS {
                let copy = match root.take() {
                    Some(raw) => Some(saved::pack(directory, raw).await?),
                    None => saved::copy(&mut monitor, directory, serial).await?,
                };
                if let Some(copy) = copy {
                    check_space(directory, copy.metadata()?.len())?;
                    let Extent { offset, bytes } = append(file, copy).await?;
                    disks.push((serial.to_owned(), Extent { offset, bytes: bytes.next_multiple_of(SECTOR_BYTES) }));
                }
            }
            let mut cpu_features = None;
            if hypervisor.accelerator == Accelerator::Kvm && version >= ClusterVersion::V5 && cpu_model.is_none() {
                let features = CpuFeatures::of_host(&mut monitor).await?;
                cpu_features = Some(append(file, io::Cursor::new(features.encode())).await?);
            }
            let platform = platform(&hypervisor);
            Ok(Template {
                cpus: spec.cpus,
                memory_mib: spec.memory_mib,
                platform,
                state,
                disks,
                cpu_features,
                had_egress_rules: None,
                cpu_model,
                memory_padding,
            })
        };
        let outcome = packed.await;
        if outcome.is_err() {
            self.release(vm).await;
        }
        outcome
    }

    /// Continues the programs that [`Vmm::save`] has halted.
    pub async fn release(&self, vm: VmId) {
        for _ in 0..RELEASE_TRIES {
            let Err(error) = self.ask(vm, Request::Continue).await else { return };
            tracing::warn!(%vm, %error, "cannot continue the guest's programs");
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
    }

    async fn ask(&self, vm: VmId, request: Request) -> io::Result<()> {
        let call = async { self.guest(vm)?.call(request).await };
        call.await.map(drop).map_err(|refusal| io::Error::other(refusal.message))
    }
}

/// Writes the memory of a stopped guest to the start of `file`, and returns the rest of its state.
async fn save_memory(monitor: &mut Monitor, file: &File, bytes: u64) -> io::Result<Vec<u8>> {
    let file = file.try_clone()?;
    file.set_len(bytes.next_multiple_of(ALIGNMENT))?;
    monitor.execute("migrate-set-parameters", json!({ "max-bandwidth": 1_u64 << 40 })).await?;
    let stream = BufReader::with_capacity(1 << 20, monitor.begin_migration("migrate").await?);
    let state = spawn_blocking(move || stream::split(stream, &file, bytes)).await?;
    let finished = monitor.finish_migration().await;
    state.and_then(|state| finished.map(|()| state))
}

async fn append(file: &File, mut part: impl Read + Seek + Send + 'static) -> io::Result<Extent> {
    let mut file = file.try_clone()?;
    let copy = move || {
        let offset = file.seek(SeekFrom::End(0))?;
        part.rewind()?;
        let bytes = io::copy(&mut part, &mut file)?;
        file.set_len((offset + bytes).next_multiple_of(ALIGNMENT))?;
        Ok(Extent { offset, bytes })
    };
    spawn_blocking(copy).await?
}
