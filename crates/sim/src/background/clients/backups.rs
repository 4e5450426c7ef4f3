//! Makes, verifies, deletes and restores backups while others write, and compares each restore with the original.

use base::{ErrorCode, Millis};
use compute::{VolumeChange, VolumeRecord};
use coordinator::{GroupsReply, GroupsRequest};
use engine::{Reply, Request, RequestError};
use futures::future::{Either, select};
use futures::{FutureExt, StreamExt};
use metadata::{BackupChange, BackupSchedule, Command, CoordinatorKind, ImageChange, TopicRecord};
use ports::{
    BackupAction, BackupOptions, BackupRequest, BackupStep, Hosts, RestoreOptions, Restored, RunBackup, StoreAccess,
};

use super::{Client, images, volumes, writers};
use crate::background::outside::{LastBackup, Shared};
use crate::background::twins::{SparseFile, sealed};
use crate::check::background::backups::{EQUAL, SAVES_THE_REST, SOUND};
use crate::check::background::images::KEPT;
use crate::check::background::{Backups, tables, tiers};

/// All but the first exist only with their workloads.
pub const TOPICS: [&str; 3] = [writers::TOPIC, crate::applications::TOPIC, tiers::TOPIC];
/// Begins the name of everything that is restored.
pub const RESTORED: &str = "restored-";
const STORE: &str = "s3://backups";
const POSSIBLE: &str = "backups and restores succeed after the last fault";

fn access() -> StoreAccess {
    StoreAccess { store: Some(STORE.to_owned()), ..StoreAccess::default() }
}

pub async fn run(client: Client) {
    let mut operator = Operator { client, restores: 0, has_lost_blocks: false };
    operator.client.pause(300, 600).await;
    let mut is_scheduled = operator.client.chance(50);
    while !operator.client.is_closing() {
        let created = operator.create(false).await;
        if created.is_ok() && is_scheduled {
            is_scheduled = false;
            operator.schedule().await;
        }
        operator.use_some_backup(created.ok().and_then(|step| step.backup).map(|backup| backup.name)).await;
        operator.client.pause(20, 500).await;
    }

    let unschedule = Command::ChangeBackups { change: BackupChange::Schedule(None) };
    operator.client.reach(|state| state.backups.schedule.is_some().then(|| unschedule.clone())).await;
    while let Err(error) = operator.last_round().await {
        operator.has_lost_blocks |= error.message.contains("damaged on every replica");
        operator.client.with(|outside| outside.awaited.insert(POSSIBLE, error.message));
        // A node may have died with a lock.
        if operator.client.state().backups.job.is_none() {
            operator.client.lock().store.age_locks();
        }
        operator.client.pause(500, 1_000).await;
    }
    operator.client.with(|outside| outside.awaited.remove(POSSIBLE));
}

/// Tries until the store has one more backup. That may be incomplete, so its caller may get an error.
pub(super) async fn save_what_is_left(client: &Client) {
    let operator = Operator { client: Client(client.0.clone()), restores: 0, has_lost_blocks: false };
    let backups = || client.with(|outside| outside.store.names_in("backups").len());
    let options =
        BackupOptions { full: true, without_volumes: true, unencrypted_secrets: true, keep: None, keep_for_ms: None };
    let before = backups();
    while backups() == before {
        if client.state().backups.job.is_none() {
            client.lock().store.age_locks();
        }
        let outcome = operator.call(BackupAction::Create(options.clone())).await;
        client
            .with(|outside| outside.awaited.insert(SAVES_THE_REST, format!("no backup is made: {:?}", outcome.err())));
        client.pause(500, 1_000).await;
    }
    client.with(|outside| outside.awaited.remove(SAVES_THE_REST));
}

struct Operator {
    client: Client,
    restores: u64,
    /// A volume has a block that is damaged on every replica, so backups have to do without volumes.
    has_lost_blocks: bool,
}

fn broke_off() -> RequestError {
    RequestError { code: ErrorCode::Unreachable, message: "the call broke off".to_owned(), leader: None }
}

impl Operator {
    /// Calls one node, which has another one do the work. Now and then the caller hangs up.
    async fn call(&self, action: BackupAction) -> Result<BackupStep, RequestError> {
        let worker = self.client.some_member().ok_or_else(broke_off)?;
        let request = serde_json::to_string(&BackupRequest { access: access(), action }).expect("it has only texts");
        let hangs_up = self.client.fault("callers of backups hung up", 100);
        let outside = self.client.0.clone();
        let call = self.client.on_some_node(move |node| async move {
            let mut steps = <dyn Hosts>::follow(&node.services, worker, &RunBackup(request));
            let last_step = async {
                loop {
                    let step = steps.next().await.ok_or_else(broke_off)??;
                    let step: BackupStep = serde_json::from_str(&step).expect("the node sends steps");
                    if step.done {
                        return Ok(step);
                    }
                }
            };
            if !hangs_up {
                return last_step.await;
            }
            match select(last_step.boxed(), outside.pause(0, 300).boxed()).await {
                Either::Left((last, _)) => last,
                Either::Right(_) => Err(broke_off()),
            }
        });
        let outcome = call.await.ok_or_else(broke_off)?;
        if let Err(error) = &outcome
            && (error.code == ErrorCode::Internal || error.message.contains("the store is damaged"))
        {
            self.client.with(|outside| {
                let is_explained = outside.store.has_rotted && error.code != ErrorCode::Internal;
                outside.check(SOUND, if is_explained { Ok(()) } else { Err(error.to_string()) });
            });
        }
        outcome
    }

    async fn create(&self, full: bool) -> Result<BackupStep, RequestError> {
        // A backup would wait a minute for a host that is gone.
        let without_volumes = self.client.with(|outside| {
            outside.state.volumes.values().any(|volume| outside.calm && !outside.processes.contains_key(&volume.node))
        });
        let options = BackupOptions {
            keep: self.client.chance(50).then_some(2),
            keep_for_ms: None,
            full: full || self.client.chance(10),
            without_volumes: without_volumes || self.has_lost_blocks,
            unencrypted_secrets: true,
        };
        let created = self.call(BackupAction::Create(options)).await?;
        self.client.acted("backups made");
        self.client.lock().store.deliver_late_deletions();
        Ok(created)
    }

    async fn schedule(&self) {
        let schedule = BackupSchedule {
            store: STORE.to_owned(),
            access: sealed(&serde_json::to_vec(&access()).expect("it has only texts")),
            every: Millis(3_000),
            keep: 2,
            unencrypted_secrets: true,
            ..BackupSchedule::default()
        };
        let change = BackupChange::Schedule(Some(Box::new(schedule)));
        self.client.command(Command::ChangeBackups { change }).await;
    }

    /// Without a name, the latest backup is used.
    async fn use_some_backup(&mut self, name: Option<String>) {
        let name = name.filter(|_| self.client.chance(70));
        // Under faults, any of these may fail.
        let _ = match (self.client.below(10), name) {
            (0, name) => self.call(BackupAction::Verify(name)).await.map(drop),
            (1, Some(name)) => self.call(BackupAction::Delete(name)).await.map(drop),
            (2..4, name) => self.restore_vm(name).await,
            (4 | 5, name) if self.client.state().volumes.contains_key(volumes::NAME) => {
                self.restore_replicated(name).await
            }
            (4..7, name) => self.restore_volume(name).await,
            (7, _) => self.start_afresh().await,
            (_, name) => self.restore_topics(name).await,
        };
    }

    /// Deletes all backups, so that the next one needs the chunks that were just being deleted.
    async fn start_afresh(&self) -> Result<(), RequestError> {
        let names =
            || self.client.with(|it| Vec::from_iter(it.store.names_in("backups").into_iter().map(str::to_owned)));
        for name in names() {
            // A deletion that fails is the one that may still arrive.
            let _ = self.call(BackupAction::Delete(name)).await;
        }
        let name = self.create(false).await?.backup.unwrap_or_default().name;
        let verified = self.call(BackupAction::Verify(Some(name.clone()))).await;
        if let Some(error) = verified.err().filter(|it| it.code == ErrorCode::Corrupt && names().contains(&name)) {
            self.client.with(|it| it.check(SOUND, if it.store.has_rotted { Ok(()) } else { Err(error.to_string()) }));
        }
        Ok(())
    }

    async fn last_round(&mut self) -> Result<(), RequestError> {
        let before = self.client.state();
        let has_volume = self.client.with(|outside| {
            let volume = before.volumes.get(writers::VOLUME).filter(|volume| volume.succeeded.is_some());
            volume.is_some() && before.volumes.values().all(|volume| outside.processes.contains_key(&volume.node))
        });
        let backup =
            self.create(self.client.with(|outside| outside.store.has_rotted)).await?.backup.unwrap_or_default();
        let after = self.client.state();
        self.restore_topics(Some(backup.name.clone())).await?;
        if has_volume && !self.has_lost_blocks {
            self.restore_volume(Some(backup.name.clone())).await?;
        }
        self.client.lock().last_backup =
            Some(LastBackup { name: backup.name, created_ms: backup.created_ms, before, after });
        Ok(())
    }

    /// Returns the new name, and the date of the backup.
    async fn restore(&mut self, backup: Option<String>, what: Restored) -> Result<(String, i64), RequestError> {
        self.restores += 1;
        let name = format!("{RESTORED}{}", self.restores);
        let options = RestoreOptions { backup, what, new_name: Some(name.clone()), without_groups: false };
        let restored = self.call(BackupAction::Restore(options)).await?;
        Ok((name, restored.backup.unwrap_or_default().created_ms))
    }

    async fn restore_topics(&mut self, backup: Option<String>) -> Result<(), RequestError> {
        for topic in TOPICS {
            let Some(original) = self.client.state().topics.get(topic).cloned() else { continue };
            let (name, created_ms) = self.restore(backup.clone(), Restored::Topic(topic.to_owned())).await?;
            let restored = self.client.state().topics[&name].clone();
            self.client.acted("topics compared");
            self.client.with(|outside| {
                let verdict = outside.backups.compare_topic(created_ms, &original, &outside.backups, &restored);
                outside.check(EQUAL, verdict);
            });
            if topic == writers::TOPIC {
                self.compare_offset(&restored, created_ms).await?;
            }
            self.client.command(Command::DeleteTopic { name }).await;
        }
        Ok(())
    }

    async fn compare_offset(&self, topic: &TopicRecord, created_ms: i64) -> Result<(), RequestError> {
        let state = self.client.state();
        let group = state.coordinator(CoordinatorKind::ConsumerGroups, writers::GROUP).ok_or_else(broke_off)?;
        let request = GroupsRequest::Offsets { group: writers::GROUP.into(), topics: None };
        let reply = self.client.ask(group, Request::Groups { group, request }).await;
        let Some(Reply::Groups(GroupsReply::Offsets(offsets))) = reply else { return Err(broke_off()) };
        let offset = offsets.get(&topic.name).and_then(|topic| topic.partitions.get(&0)).map_or(0, |it| it.offset);
        self.client.count("offsets compared");
        self.client.with(|outside| {
            let verdict = outside.backups.compare_offset(created_ms, offset, topic.partitions[0]);
            outside.check(EQUAL, verdict);
        });
        Ok(())
    }

    async fn restore_volume(&mut self, backup: Option<String>) -> Result<(), RequestError> {
        let (name, created_ms) = self.restore(backup, Restored::Volume(writers::VOLUME.to_owned())).await?;
        // It is deleted at once if its node is about to leave.
        let volume =
            self.client.state().volumes.get(&name).filter(|it| it.task.is_none()).cloned().ok_or_else(broke_off)?;
        self.client.count("volumes compared");
        self.client.with(|outside| {
            let writes = outside.host(volume.node).volumes.get(&(volume.id, None)).and_then(SparseFile::number);
            let verdict = outside.backups.compare_volume(created_ms, writes);
            outside.check(EQUAL, verdict);
        });
        self.client.command(Command::ChangeVolume { name, change: VolumeChange::Delete }).await;
        Ok(())
    }

    async fn restore_replicated(&mut self, backup: Option<String>) -> Result<(), RequestError> {
        let (name, created_ms) = self.restore(backup, Restored::Volume(volumes::NAME.to_owned())).await?;
        let is_converting = || self.client.state().volumes.get(&name).is_some_and(|volume| volume.task.is_some());
        while is_converting() && !self.client.is_closing() {
            self.client.pause(50, 100).await;
        }
        if let Some(group) = self.client.state().volumes.get(&name).and_then(VolumeRecord::group)
            && let Some(content) = volumes::content(&self.client, group).await
        {
            self.client.acted("replicated volumes restored");
            self.client.with(|outside| {
                let since = outside.backups.volume_at(created_ms);
                let verdict = since.and_then(|since| outside.volume.check_copy(since, &content));
                outside.check(EQUAL, verdict);
            });
        }
        self.client.command(Command::ChangeVolume { name, change: VolumeChange::Delete }).await;
        Ok(())
    }

    /// Deletes a VM and the name of its image, and restores the VM while nodes remove the image's files.
    async fn restore_vm(&mut self, backup: Option<String>) -> Result<(), RequestError> {
        let original = self.client.state().vms.values().find(|vm| vm.name.starts_with(images::VM)).cloned();
        let Some(original) = original else { return Ok(()) };
        let digest = original.spec.imported_image().expect("these VMs boot imported images").digest.clone();
        self.client.command(Command::ChangeImages { change: ImageChange::Delete { name: original.spec.image } }).await;
        self.client.command(Command::DeleteVm { name: original.name.clone() }).await;
        self.client.pause(0, 1_000).await;
        let (name, _) = self.restore(backup, Restored::Vm(original.name)).await?;
        self.client.pause(100, 300).await;
        self.client.count("VMs restored");
        self.client.with(|outside| {
            let has_file = outside.hosts.values().any(|host| host.images.contains_key(&digest));
            if !has_file && !outside.images.damaged.contains(&digest) {
                outside.check(KEPT, Err(format!("VM {name} is restored, and no node has {digest}")));
            }
        });
        self.client.command(Command::DeleteVm { name }).await;
        Ok(())
    }
}

/// The only client of a new cluster. `original` has seen the cluster that made the backup.
pub async fn restore_cluster(outside: Shared, backup: LastBackup, original: Backups) {
    let operator = Operator { client: Client(outside), restores: 0, has_lost_blocks: false };
    let client = &operator.client;
    let options = RestoreOptions {
        backup: Some(backup.name.clone()),
        what: Restored::Cluster,
        new_name: None,
        without_groups: false,
    };
    // A restore may take effect although its caller hears nothing.
    while !client.state().topics.contains_key(writers::TOPIC) {
        client.pause(200, 500).await;
        if let Err(error) = operator.call(BackupAction::Restore(options.clone())).await {
            client.with(|outside| outside.awaited.insert(POSSIBLE, error.message));
        }
    }
    let restored = client.state();
    client.count("clusters compared");
    client.with(|outside| {
        outside.check(EQUAL, tables::compare(&backup.before, &backup.after, &restored));
        let lasting = TOPICS.into_iter().filter(|name| backup.after.topics.contains_key(*name));
        for topic in lasting.filter_map(|name| backup.before.topics.get(name)) {
            let verdict =
                original.compare_topic(backup.created_ms, topic, &outside.backups, &restored.topics[&topic.name]);
            outside.check(EQUAL, verdict);
        }
    });
    // The restore has uploaded the records of a tiered topic.
    let group = restored.topics.get(tiers::TOPIC).map(|topic| topic.partitions[0]);
    while let Some(group) = group.filter(|group| client.lock().tiered.contains_key(group))
        && super::tiers::compare(client, group).await.is_none()
    {
        client.pause(50, 200).await;
    }
}
