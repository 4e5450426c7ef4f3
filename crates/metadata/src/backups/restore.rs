//! A restore in two phases. What it brings is staged where no client sees it, and filled there; one command then makes all
//! of it visible. If the job ends in any other way, everything is discarded.

use std::sync::Arc;

use base::{ErrorCode, GroupId, NodeId, TopicId};
use bytes::Bytes;
use compute::app::AppSpec;
use compute::job::JobSpec;
use compute::{ImageRef, VmSpec, VolumeChange, VolumeRecord, VolumeTask, lifecycle};
use minicbor::{Decode, Encode};
use serde_json::json;

use crate::apply::{Applied, Context, refuse};
use crate::{AppChange, CommandResult, ImageRecord, Metadata, PartitionRecord, TopicRecord, free_topic_name};

/// In front of the topic's name in a staged partition. No topic has a space in its name.
const STAGED: &str = "restoring ";

/// What is staged.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Restoring {
    #[n(0)]
    pub topics: Vec<TopicRecord>,
    #[n(1)]
    pub volumes: Vec<VolumeRecord>,
    /// Files that nodes keep although nothing refers to them yet.
    #[n(2)]
    pub images: Vec<ImageRef>,
    #[n(3)]
    pub image_names: Vec<(String, ImageRecord)>,
    #[n(4)]
    pub vms: Vec<(String, VmSpec)>,
    /// The parts of an encoded [`Metadata`]; none unless a whole cluster is restored.
    #[cbor(n(5), with = "wire::blob::list")]
    pub state: Vec<Bytes>,
    /// Since cluster version 4.
    #[n(6)]
    pub apps: Option<Vec<(String, Box<AppSpec>)>>,
    /// Since cluster version 4.
    #[n(7)]
    pub jobs: Option<Vec<(String, Box<JobSpec>)>>,
    /// Since cluster version 5.
    #[n(8)]
    pub proven_apps: Option<Vec<String>>,
}

/// One thing to be staged.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum RestorePart {
    #[n(0)]
    Topic {
        #[n(0)]
        name: String,
        #[n(1)]
        topic_id: TopicId,
        #[n(2)]
        partitions: u32,
        #[n(3)]
        replication_factor: Option<u16>,
        #[n(4)]
        config: Vec<(String, String)>,
        /// Since cluster version 6.
        #[n(5)]
        lost_positions: Option<crate::LostPositions>,
    },
    /// Answered with the volume's id.
    #[n(1)]
    Volume {
        #[n(0)]
        name: String,
        #[n(1)]
        node: NodeId,
        #[n(2)]
        size_mib: u64,
        /// Since cluster version 5.
        #[n(3)]
        owner: Option<compute::VolumeOwner>,
        /// It is staged as a file, and converted once it is visible. Since cluster version 5.
        #[n(4)]
        replicas: Option<u8>,
    },
    #[n(2)]
    Image(#[n(0)] Box<ImageRef>),
    #[n(3)]
    ImageName(#[n(0)] String, #[n(1)] Box<ImageRecord>),
    #[n(4)]
    Vm(#[n(0)] String, #[n(1)] VmSpec),
    #[n(5)]
    State(#[cbor(n(0), with = "wire::blob")] Bytes),
    #[n(6)]
    App(#[n(0)] String, #[n(1)] Box<AppSpec>),
    #[n(7)]
    Job(#[n(0)] String, #[n(1)] Box<JobSpec>),
    /// The settings of this staged app are known to work, so a roll-out can return to them. Since cluster version 5.
    #[n(8)]
    ProvenApp(#[n(0)] String),
}

fn taken(what: &str, name: &str) -> Applied {
    refuse(ErrorCode::AlreadyExists, format!("{what} {name} exists already; choose another name with `--as`"))
}

impl Metadata {
    /// What the running restore has staged.
    #[must_use]
    pub fn restoring(&self) -> Option<&Restoring> {
        self.backups.job.as_ref().map(|job| &job.restoring)
    }

    /// Whether the partition is staged. It then takes batches with the offsets that they have.
    #[must_use]
    pub fn is_restoring(&self, group: GroupId) -> bool {
        self.backups.job.is_some() && self.partitions.get(&group).is_some_and(|it| it.topic.starts_with(STAGED))
    }

    /// The topic of a partition, also of a staged one.
    pub(crate) fn topic_of(&self, partition: &PartitionRecord) -> Option<&TopicRecord> {
        match partition.topic.strip_prefix(STAGED) {
            Some(name) => self.restoring()?.topics.iter().find(|topic| topic.name == name),
            None => self.topics.get(&partition.topic),
        }
    }

    /// The topic that partitions call by this `name`.
    pub(crate) fn topic_or_staged_mut(&mut self, name: &str) -> Option<&mut TopicRecord> {
        let Some(name) = name.strip_prefix(STAGED) else { return self.topics.get_mut(name) };
        Arc::make_mut(&mut self.backups).job.as_mut()?.restoring.topics.iter_mut().find(|topic| topic.name == name)
    }

    fn staged(&mut self) -> &mut Restoring {
        &mut Arc::make_mut(&mut self.backups).job.as_mut().expect("steps of ended jobs are refused").restoring
    }

    pub(super) fn stage(&mut self, context: Context, part: &RestorePart) -> Applied {
        match part.clone() {
            RestorePart::Topic { name, .. } if self.topics.contains_key(&name) => return taken("topic", &name),
            RestorePart::Topic { name, topic_id, partitions, replication_factor, config, lost_positions } => {
                free_topic_name(&name)?;
                // As any topic, but without its record and its event.
                let mut created = self.clone();
                created.create_topic(context, &name, topic_id, partitions, replication_factor, &config)?;
                let topic = created.topics.remove(&name).expect("it was just created");
                (self.partitions, self.next) = (created.partitions, created.next);
                self.name_partitions(&topic, &format!("{STAGED}{name}"));
                self.staged().topics.push(TopicRecord { lost_positions, ..topic });
            }
            RestorePart::Volume { name, .. } if self.volumes.contains_key(&name) => return taken("volume", &name),
            RestorePart::Volume { name, node, size_mib, owner, replicas } => {
                let replication = replicas.map(|replicas| compute::Replication { replicas, group: None });
                let volume = self.new_volume(context, &name, node, size_mib)?;
                self.staged().volumes.push(VolumeRecord {
                    succeeded: Some(context.index),
                    owner,
                    replication,
                    ..volume
                });
            }
            RestorePart::Image(image) => self.staged().images.push(*image),
            RestorePart::ImageName(name, record) => self.staged().image_names.push((name, *record)),
            RestorePart::Vm(name, _) if self.vm_names.contains_key(&name) => return taken("VM", &name),
            RestorePart::Vm(name, spec) => self.staged().vms.push((name, spec)),
            RestorePart::App(name, spec) => self.staged().apps.get_or_insert_default().push((name, spec)),
            RestorePart::ProvenApp(name) => self.staged().proven_apps.get_or_insert_default().push(name),
            RestorePart::Job(name, spec) => self.staged().jobs.get_or_insert_default().push((name, spec)),
            RestorePart::State(bytes) => self.staged().state.push(bytes),
        }
        Ok(CommandResult::BackupStep { id: context.index })
    }

    fn name_partitions(&mut self, topic: &TopicRecord, name: &str) {
        for group in &topic.partitions {
            if let Some(partition) = self.partitions.get_mut(group) {
                name.clone_into(&mut partition.topic);
            }
        }
    }

    /// Names are checked again: the cluster has been in service meanwhile.
    pub(super) fn publish_restored(&mut self, context: Context, backup: &str, objects: u32) -> Applied {
        let staged = self.staged().clone();
        let saved = (!staged.state.is_empty()).then(|| Metadata::decode(&staged.state.concat())).transpose();
        let saved = saved.or_else(|_| refuse(ErrorCode::Corrupt, "the saved state of the cluster cannot be read"))?;
        let apps = staged.apps.unwrap_or_default();
        let jobs = staged.jobs.unwrap_or_default();
        if staged.vms.len() + apps.len() + jobs.len() + saved.as_ref().map_or(0, |saved| saved.attachments.len())
            > objects as usize
        {
            return refuse(ErrorCode::InvalidArgument, "more is staged than the command says");
        }
        if let Some(saved) = saved {
            self.in_use().map_or(Ok(()), |reason| refuse(ErrorCode::FailedPrecondition, reason))?;
            self.adopt(context, saved)?;
        }
        for topic in staged.topics {
            self.name_partitions(&topic, &topic.name);
            if let Some(other) = self.topics.insert(topic.name.clone(), topic) {
                return taken("topic", &other.name);
            }
        }
        for volume in staged.volumes.iter().cloned() {
            if let Some(other) = self.volumes.insert(volume.name.clone(), volume) {
                return taken("volume", &other.name);
            }
        }
        self.images.extend(staged.image_names);
        for (name, spec) in staged.vms {
            self.create_vm(context, &name, &spec)?;
            // The original may still run.
            self.change_vm(context, &name, |vm| lifecycle::stop(vm, context.now))?;
        }
        for (name, spec) in apps {
            self.change_app(context, &name, &AppChange::Deploy { after: 0, spec, count: 0 })?;
        }
        for name in staged.proven_apps.unwrap_or_default() {
            if let Some(app) = self.apps.get_mut(&name) {
                app.stable = Some(app.target);
                app.revisions.values_mut().for_each(|revision| revision.succeeded = true);
            }
        }
        for (name, spec) in jobs {
            let starts_by_itself = spec.schedule.is_some() || spec.each.is_some();
            self.change_job(context, &name, &crate::JobChange::Put { version: None, spec })?;
            self.change_job(context, &name, &crate::JobChange::Pause(starts_by_itself))?;
        }
        // Only now, because no VM can get a volume that is being converted.
        for volume in staged.volumes.into_iter().filter(|it| it.replication.is_some()) {
            let change = VolumeChange::Convert { replicas: volume.replicas(), node: volume.node };
            let task = Some(VolumeTask { id: context.index, change });
            self.volumes.insert(volume.name.clone(), VolumeRecord { replication: None, task, ..volume });
        }
        self.make_topic_ids_unique(context);
        Arc::make_mut(&mut self.backups).job = None;
        self.publish(context, "backup", json!({ "event": "backup.restored", "backup": backup }));
        Ok(CommandResult::Restored)
    }

    /// The id of one of muster's own topics follows from the index of its entry, and this entry makes many.
    fn make_topic_ids_unique(&mut self, context: Context) {
        let shared = self.derived_topic_id(context.index);
        let same: Vec<_> = self.topics.values().filter(|topic| topic.topic_id == shared).cloned().collect();
        for (number, mut topic) in (0_u32..).zip(same) {
            topic.topic_id.0[12..].copy_from_slice(&number.to_be_bytes());
            self.topics.insert(topic.name.clone(), topic);
        }
    }

    /// Nodes remove partitions and images that nothing refers to. The files of a volume go only for a task.
    pub(super) fn discard_restored(&mut self, staged: Restoring) {
        for group in staged.topics.iter().flat_map(|topic| &topic.partitions) {
            self.partitions.remove(group);
        }
        staged.topics.iter().for_each(|topic| self.delete_staged_objects(topic));
        for volume in staged.volumes {
            self.discard_files(volume.id, &volume, volume.node);
        }
    }
}
