//! Carries out the tasks of replicated volumes, and conversions.
//!
//! All but growing fill a draft, which one command then adopts. So an attempt can be dropped anywhere, and repeated on any node.

use std::collections::BTreeMap;
use std::sync::Arc;

use ::ports::{Hosts, VolumeFiles};
use base::{ErrorCode, GroupId, Millis, NodeId};
use compute::{VolumeChange, VolumeRecord, VolumeStep, VolumeWork};
use futures::future::join;
use futures::stream::try_unfold;
use futures::{StreamExt, TryStreamExt};
use metadata::{Command, CommandResult, Metadata};
use tokio::sync::Semaphore;
use volume::limits::{BLOCK_BYTES, HOLD_MAX};
use volume::{Command as Entry, Query};

use super::client::VolumeClient;
use super::mirror::{self, Mirror};
use super::{COPIES_MAX, REQUEST_WITHIN, RETRY, pending_work, room, sizes, spares};
use crate::conditions::{Observation, observe};
use crate::context::race;
use crate::ports::{self, Ports};
use crate::runners::{for_each_assigned, while_leading};
use crate::transfer::{Source, download, write_file};
use crate::{Context, Failure, Result, Services};

/// A guest is frozen after so many passes, or after one that has copied so few extents.
const PASSES_MAX: usize = 4;
const FEW_EXTENTS: u64 = 32;
/// A guest waits for the last passes at most so long.
const FROZEN_MAX: Millis = Millis(120_000);
/// A guest may take ten minutes to write out its cache.
const STOPPED_WITHIN: Millis = Millis(900_000);
/// A task goes to another node when its own has been silent for so many seconds. A conversion cannot, and fails.
const REASSIGNED_AFTER_S: u32 = 3;
const ABANDONED_AFTER_S: u32 = 30;

struct Copier {
    context: Context,
    services: Services,
    ports: Ports,
    turns: Semaphore,
}

fn task_of(volume: &VolumeRecord) -> Option<u64> {
    (volume.replication.is_some() || volume.is_converting()).then_some(volume.task.as_ref()?.id)
}

pub(crate) async fn run(services: Services, ports: Ports, condition_interval: Millis) {
    let context = &services.context.clone();
    let copier = &Copier { context: context.clone(), services, ports, turns: Semaphore::new(COPIES_MAX) };
    let own = |volume: &VolumeRecord| task_of(volume).filter(|_| volume.worker() == context.me());
    let tasks = for_each_assigned(context, |state| &state.volumes, own, |name, task, _| copier.carry_out(name, task));
    let retire_spares = || spares::run(&copier.services, Millis(condition_interval.0 / 4));
    let tasks = race(tasks, sizes::run(context, &*copier.ports.volumes));
    join(tasks, while_leading(context, || race(watch_workers(context), retire_spares()))).await;
}

async fn watch_workers(context: &Context) {
    let mut silent_s = BTreeMap::new();
    loop {
        context.until(|state| state.volumes.values().any(|volume| task_of(volume).is_some())).await;
        context.sleep(Millis(1_000)).await;
        let state = context.metadata();
        let earlier = std::mem::take(&mut silent_s);
        for volume in state.volumes.values() {
            let name = volume.name.clone();
            let node = volume.worker();
            let Some(task) = task_of(volume).filter(|_| !context.is_up(node) || !state.nodes.contains_key(&node))
            else {
                continue;
            };
            let seconds = earlier.get(&(task, node)).unwrap_or(&0) + 1;
            silent_s.insert((task, node), seconds);
            let failure =
                Some((ErrorCode::Unreachable, format!("moving failed: {} does not answer", state.member_name(node))));
            let command = match volume.is_converting() {
                true if seconds >= ABANDONED_AFTER_S => Command::FinishVolumeTask { name, task, failure },
                false if seconds >= REASSIGNED_AFTER_S => {
                    Command::AdvanceVolumeTask { name, task, step: VolumeStep::Assign(context.me()) }
                }
                _ => continue,
            };
            // The next look repeats it.
            let _ = context.commit(REQUEST_WITHIN, command).await;
        }
    }
}

impl Copier {
    async fn carry_out(&self, name: String, task: u64) {
        let attempt = || async {
            let Some(work) = pending_work(&*self.context.latest(REQUEST_WITHIN).await?, &name, task) else {
                return Ok(());
            };
            let failure = match self.attempt(&work).await {
                Err(failure) if failure.code == ErrorCode::StaleEpoch => return Err(failure),
                outcome => {
                    outcome.err().map(|it| (it.code, format!("{} failed: {}", work.task.change.state(), it.message)))
                }
            };
            // After an adoption, this changes nothing.
            self.context
                .commit(REQUEST_WITHIN, Command::FinishVolumeTask { name: name.clone(), task, failure })
                .await
                .map(drop)
        };
        // It is repeated until it succeeds, or is dropped with its task.
        let _ = RETRY.run(&self.context, |_| true, attempt).await;
    }

    async fn step(&self, work: &VolumeWork, step: VolumeStep) -> Result<u64> {
        let command = Command::AdvanceVolumeTask { name: work.volume.name.clone(), task: work.task.id, step };
        let commit = || self.context.commit(REQUEST_WITHIN, command.clone());
        match RETRY.for_at_most(Millis(60_000)).run(&self.context, Failure::is_transient, commit).await? {
            CommandResult::VolumeTask { task } => Ok(task),
            _ => Err(Failure::unexpected_reply()),
        }
    }

    async fn attempt(&self, work: &VolumeWork) -> Result<()> {
        if let VolumeChange::Grow(mib) = work.task.change {
            let client = VolumeClient::for_task(&self.context, group_of(&work.volume, None)?);
            let (_, blocks) = client.commit(&Entry::Grow((mib << 20) / BLOCK_BYTES)).await?;
            self.ports.volumes.announce_size(&work.users, work.volume.id, blocks * BLOCK_BYTES).await;
            return Ok(());
        }
        let is_long = !matches!(work.task.change, VolumeChange::Create { .. });
        let _turn = if is_long { self.turns.acquire().await.ok() } else { None };
        let mut seen = self.observe_nodes(work).await;
        let id = self.step(work, VolumeStep::Draft(self.context.me())).await?;
        let draft =
            |state: &Metadata| state.volumes.get(&work.volume.name)?.draft.clone().filter(|draft| draft.id == id);
        let superseded = || Failure::new(ErrorCode::StaleEpoch, "another attempt has begun");
        let groups = draft(&self.context.metadata()).ok_or_else(superseded)?.groups;
        if let Some(&target) = groups.first() {
            let nodes = self.context.metadata().partitions.get(&target).map(|it| it.nodes()).unwrap_or_default();
            seen.extend(
                observe(&self.services, nodes.into_iter().filter(|node| !seen.contains_key(node)).collect()).await,
            );
            let data_mib = self.data_mib(work, &seen).await;
            room::check(&self.context.metadata(), &seen, data_mib, target)?;
        }
        let watch = async {
            self.context.until(|state| draft(state).is_none()).await;
            Err(superseded())
        };
        race(watch, self.fill(work, &groups)).await?;
        self.step(work, VolumeStep::Adopt(id)).await.map(drop)
    }

    /// Has the nodes report their room, by which the draft is placed. A large cluster goes by their last reports instead.
    async fn observe_nodes(&self, work: &VolumeWork) -> BTreeMap<NodeId, Observation> {
        let state = self.context.metadata();
        let nodes = match state.is_large() {
            true => source_of(work).and_then(|group| Some(state.partitions.get(&group)?.nodes())).unwrap_or_default(),
            false => state.nodes.keys().copied().collect(),
        };
        observe(&self.services, nodes).await
    }

    /// How much a task copies to each replica, as far as its nodes tell.
    async fn data_mib(&self, work: &VolumeWork, seen: &BTreeMap<NodeId, Observation>) -> u64 {
        let Some(node) = work.source.local_node().filter(|_| work.volume.is_converting()) else {
            return seen.values().filter_map(|node| Some(node.replicas.get(&source_of(work)?)?.mib)).max().unwrap_or(0);
        };
        let call =
            VolumeFiles { volume: work.source.id, snapshots: work.source.snapshots.iter().map(|it| it.id).collect() };
        let files = <dyn Hosts>::call(&self.services, node, self.context.deadline(REQUEST_WITHIN), call).await;
        files.into_iter().flatten().filter_map(|file| file.used_bytes).sum::<u64>() >> 20
    }

    async fn fill(&self, work: &VolumeWork, groups: &[GroupId]) -> Result<()> {
        match &work.task.change {
            VolumeChange::Create { size_mib, .. } => {
                let file = self.ports.volumes.format(work.volume.id, size_mib << 20).await?;
                let blocks = try_unfold((file, 0), |(file, offset)| async move {
                    let Some(block) = file.next_block(offset).await? else { return Ok(None) };
                    let next = block.offset + ports::BLOCK_BYTES;
                    Ok(Some((block, (file, next))))
                });
                mirror::fill(&self.context, groups[0], size_mib << 20, blocks.boxed()).await
            }
            VolumeChange::Snapshot(_) => self.copy(work, None, groups[0]).await,
            VolumeChange::Clone { snapshot, .. } => self.copy(work, snapshot.as_deref(), groups[0]).await,
            VolumeChange::Restore(snapshot) => self.copy(work, Some(snapshot), groups[0]).await,
            VolumeChange::Convert { .. } => self.convert(work, groups).await,
            VolumeChange::Grow(_) | VolumeChange::DeleteSnapshot(_) | VolumeChange::Delete => {
                unreachable!("these have no draft")
            }
        }
    }

    async fn copy(&self, work: &VolumeWork, snapshot: Option<&str>, target: GroupId) -> Result<()> {
        let host = &self.ports.volumes;
        let mut mirror = Mirror::new(&self.context, group_of(&work.source, snapshot)?, target);
        let mut copied = mirror.pass(|done, total| host.note_progress(work.task.id, done, total)).await?;
        if snapshot.is_none() {
            self.await_detached_writers(work.source.id).await;
            for _ in 1..PASSES_MAX {
                if copied > FEW_EXTENTS {
                    copied = mirror.pass(|_, _| {}).await?;
                }
            }
            host.set_frozen(work, true).await;
            let finished = self.finish_held(&mut mirror).await;
            host.set_frozen(work, false).await;
            finished?;
        }
        mirror.target.commit(&Entry::Grow((work.volume.size_mib << 20) / BLOCK_BYTES)).await?;
        mirror.target.commit(&Entry::Seal).await.map(drop)
    }

    /// A guest from which the volume was detached is writing out its cache, and cannot be frozen any more.
    async fn await_detached_writers(&self, id: u64) {
        let have_ended = |state: &Metadata| {
            let mut writers = state.volume_guests(id).filter(|(_, grant)| grant.writes);
            writers.all(|(writer, _)| state.volume_users(id).any(|(user, _)| user.id == writer.id))
        };
        self.context.timeout(STOPPED_WITHIN, self.context.until(have_ended)).await;
    }

    /// The leader holds writes back meanwhile, because a guest need not cooperate.
    async fn finish_held(&self, mirror: &mut Mirror) -> Result<()> {
        let source = Arc::clone(&mirror.source);
        let hold = async {
            loop {
                source.query(Query::Hold(HOLD_MAX)).await?;
                self.context.sleep(Millis(HOLD_MAX.0 / 4)).await;
            }
        };
        let passes = async {
            while mirror.pass(|_, _| {}).await? > 0 {}
            Ok(())
        };
        let outcome = self.context.timeout(FROZEN_MAX, race(hold, passes)).await;
        source.query(Query::Hold(Millis(0))).await?;
        let too_fast = "the VM writes faster than the volume can be copied; stop it first";
        outcome.ok_or_else(|| Failure::new(ErrorCode::FailedPrecondition, too_fast))?
    }

    async fn convert(&self, work: &VolumeWork, groups: &[GroupId]) -> Result<()> {
        let VolumeWork { volume, task, .. } = work;
        let stopped = self.context.until(|state| {
            state.volume_users(volume.id).all(|(vm, _)| vm.reporting_node().is_none())
                && state.volume_guests(volume.id).next().is_none()
        });
        let running = || Failure::new(ErrorCode::FailedPrecondition, "a VM that has the volume does not stop");
        self.context.timeout(STOPPED_WITHIN, stopped).await.ok_or_else(running)?;
        let mut parts = vec![(None, volume.group())];
        parts.extend(volume.snapshots.iter().map(|snapshot| (Some(snapshot.id), snapshot.group)));
        let count = parts.len() as u64;
        for (number, (snapshot, group)) in (0..).zip(parts) {
            let file =
                snapshot.map_or(Source::Volume(volume.id), |snapshot| Source::Snapshot { volume: volume.id, snapshot });
            let source = match group {
                Some(group) => mirror::read(&self.context, group).await?,
                None => download(&self.context, &self.services, volume.node, file).await?,
            };
            let length = source.length;
            let note = move |block: &ports::Block| {
                self.ports.volumes.note_progress(task.id, number * length + block.offset, count * length)
            };
            let blocks = source.blocks.inspect_ok(note).boxed();
            match groups.get(number as usize) {
                Some(target) => mirror::fill(&self.context, *target, length, blocks).await?,
                None => {
                    write_file(self.ports.files.create_volume(volume.id, snapshot, length, 0).await?, blocks).await?
                }
            }
        }
        Ok(())
    }
}

/// The group that a task copies.
fn source_of(work: &VolumeWork) -> Option<GroupId> {
    let snapshot = match &work.task.change {
        VolumeChange::Clone { snapshot, .. } => snapshot.as_deref(),
        VolumeChange::Restore(snapshot) => Some(snapshot.as_str()),
        _ => None,
    };
    group_of(&work.source, snapshot).ok()
}

fn group_of(volume: &VolumeRecord, snapshot: Option<&str>) -> Result<GroupId> {
    let group = snapshot.map_or(volume.group(), |name| volume.snapshot(name)?.group);
    group.ok_or_else(|| Failure::new(ErrorCode::NotFound, "its source is gone"))
}
