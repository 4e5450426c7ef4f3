//! Plans a restore: which objects it brings, under which names and to which nodes.

use std::collections::BTreeMap;

use base::{ErrorCode, NodeId};
use compute::app::{AppRecord, AppSpec};
use compute::job::{JobRecord, JobSpec};
use compute::{ImageRef, VmDesired, VmRecord, VmSpec, VolumeRecord};
use metadata::{ImageRecord, Metadata};
use metadata::{Need, Unfit};
use ports::{RestoreOptions, Restored};

use super::contents::{Contents, SavedFile, SavedTopic};
use crate::{Failure, Result};

/// Names in an error.
const NAMES_SHOWN_MAX: usize = 10;

pub(super) struct PlannedVolume<'a> {
    /// As in the backup.
    pub record: &'a VolumeRecord,
    pub name: String,
    pub node: NodeId,
    pub file: &'a SavedFile,
}

#[derive(Default)]
pub(super) struct Plan<'a> {
    pub topics: Vec<(String, &'a SavedTopic)>,
    /// By their ids in the backup, which the settings of `vms` still have.
    pub volumes: BTreeMap<u64, PlannedVolume<'a>>,
    /// By digest.
    pub images: BTreeMap<&'a str, (&'a ImageRef, &'a SavedFile)>,
    pub image_names: Vec<(&'a String, &'a ImageRecord)>,
    pub vms: Vec<(String, VmSpec)>,
    pub apps: Vec<(String, AppSpec)>,
    /// Those of `apps` whose settings had been rolled out completely.
    pub proven_apps: Vec<String>,
    pub jobs: Vec<(String, JobSpec)>,
    pub notes: Vec<String>,
}

impl Plan<'_> {
    /// The size of the records and files to be restored.
    pub fn data_bytes(&self) -> u64 {
        let topics = self.topics.iter().map(|(_, topic)| topic.bytes());
        let volumes = self.volumes.values().map(|volume| volume.file.data_bytes);
        let images = self.images.values().map(|(_, file)| file.data_bytes);
        topics.chain(volumes).chain(images).sum()
    }
}

/// A backup, and the cluster that it goes to.
pub(super) struct Planner<'a> {
    pub contents: &'a Contents,
    pub saved: &'a Metadata,
    pub here: &'a Metadata,
    /// The nodes that can take volumes. There is at least one.
    pub nodes: Vec<NodeId>,
}

fn missing<'a>(what: &str, name: &str, known: impl Iterator<Item = &'a String>) -> Failure {
    let mut known: Vec<_> = known.map(String::as_str).take(NAMES_SHOWN_MAX + 1).collect();
    if let Some(more) = known.get_mut(NAMES_SHOWN_MAX) {
        *more = "...";
    }
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    Failure::new(
        ErrorCode::NotFound,
        format!("the backup has no {what} {name:?}; it has {known}. `muster backup list` shows older backups"),
    )
}

fn refused(message: String) -> Failure {
    Failure::new(ErrorCode::FailedPrecondition, message)
}

impl<'a> Planner<'a> {
    pub fn plan(&self, options: &RestoreOptions) -> Result<Plan<'a>> {
        let mut plan = Plan::default();
        let named = |old: &String| options.new_name.as_ref().unwrap_or(old).clone();
        let invalid = |reason: String| Failure::new(ErrorCode::InvalidArgument, reason);
        match &options.what {
            Restored::Cluster => self.cluster(&mut plan)?,
            Restored::Topic(name) => {
                let topic = self.contents.topics.get(name);
                self.here.check_collision(&named(name)).map_err(|error| invalid(error.to_string()))?;
                plan.topics
                    .push((named(name), topic.ok_or_else(|| missing("topic", name, self.contents.topics.keys()))?));
            }
            Restored::Volume(name) => {
                let (record, file) =
                    self.volume(name).ok_or_else(|| missing("volume", name, self.contents.volumes.keys()))?;
                plan.volumes
                    .insert(record.id, PlannedVolume { name: named(name), node: self.node_for(record), file, record });
            }
            Restored::Vm(name) => {
                let vm = self.saved.vm(name).ok_or_else(|| missing("VM", name, self.saved.vm_names.keys()))?;
                self.check_single("VM", &named(name), vm.spec.secrets())?;
                self.vm(&mut plan, vm, named(name))?;
            }
            Restored::App(name) => {
                let app = self.saved.apps.get(name).ok_or_else(|| missing("app", name, self.saved.apps.keys()))?;
                let spec = app.stable_spec();
                self.check_single("app", &named(name), spec.vm.secrets().chain(spec.tls_secret()))?;
                self.app(&mut plan, app, named(name))?;
            }
            Restored::Job(name) => {
                let job = self.saved.jobs.get(name).ok_or_else(|| missing("job", name, self.saved.jobs.keys()))?;
                self.check_single("job", &named(name), job.spec.vm.secrets())?;
                self.job(&mut plan, job, named(name))?;
                plan.notes.extend(job.spec.each.as_ref().map(|each| {
                    let (topic, group) = (&each.topic, compute::job::consumer_group(&named(name)));
                    format!(
                        "its place in {topic} is not restored: unless the group {group} has one, it would process all records again; \
                         to choose it, run `muster group reset {group} --topic {topic} --to latest` first"
                    )
                }));
            }
        }
        Ok(plan)
    }

    /// Refuses a VM, app or job that could not join this cluster, before its data is copied.
    fn check_single<'s>(&self, noun: &str, name: &str, mut secrets: impl Iterator<Item = &'s str>) -> Result<()> {
        metadata::valid_vm_name(name).map_err(|error| Failure::new(ErrorCode::InvalidArgument, error.to_string()))?;
        if self.here.apps.contains_key(name) || self.here.jobs.contains_key(name) {
            let message =
                format!("an app or a job is called {name}: delete it first, or choose another name with `--as`");
            return Err(Failure::new(ErrorCode::AlreadyExists, message));
        }
        match secrets.find(|secret| !self.here.secrets.contains_key(*secret)) {
            Some(secret) => Err(refused(format!("{noun} {name} needs a secret: {}", metadata::no_secret(secret)))),
            None => Ok(()),
        }
    }

    fn cluster(&self, plan: &mut Plan<'a>) -> Result<()> {
        if let Some(mut reason) = self.here.in_use() {
            if let Some(leftover) = self.here.volumes.values().find(|volume| volume.is_leftover()) {
                let node = self.here.member_name(leftover.node);
                reason += &format!(
                    "; {node} has yet to delete the files of volume {}: start or remove it if it is down",
                    leftover.name
                );
            }
            return Err(refused(reason));
        }
        for (name, topic) in self.contents.topics.iter().filter(|(name, _)| self.saved.check_writable(name).is_ok()) {
            match metadata::free_topic_name(name) {
                Ok(()) => plan.topics.push((name.clone(), topic)),
                Err(reason) => plan.notes.push(format!("{reason}; restore it with `--topic` and `--as`")),
            }
        }
        for (name, _) in self.saved.volumes.iter().filter(|(_, volume)| !volume.is_cache() && !volume.is_leftover()) {
            let Some((record, file)) = self.volume(name) else {
                plan.notes.push(format!("volume {name} is not in the backup"));
                continue;
            };
            plan.volumes
                .insert(record.id, PlannedVolume { name: name.clone(), node: self.node_for(record), file, record });
        }
        for (name, record) in &self.saved.images {
            if self.image(plan, &record.image) {
                plan.image_names.push((name, record));
            } else {
                plan.notes.push(format!("image {name} is not in the backup"));
            }
        }
        // The VMs of `muster run` end with their client.
        for vm in self.saved.vms.values().filter(|vm| vm.spec.owner().is_none() && vm.desired != VmDesired::Deleted) {
            if vm.spec.manager().is_none()
                && let Err(failure) = self.vm(plan, vm, vm.name.clone())
            {
                plan.notes.push(failure.message);
            }
        }
        for app in self.saved.apps.values().filter(|app| !app.deleting) {
            if let Err(failure) = self.app(plan, app, app.name.clone()) {
                plan.notes.push(failure.message);
            }
        }
        for job in self.saved.jobs.values().filter(|job| !job.deleting) {
            if let Err(failure) = self.job(plan, job, job.name.clone()) {
                plan.notes.push(failure.message);
            }
        }
        Ok(())
    }

    fn app(&self, plan: &mut Plan<'a>, app: &'a AppRecord, name: String) -> Result<()> {
        let vm = self.settings(plan, "app", &app.stable_spec().vm, &app.name, &name)?;
        let mut spec = AppSpec { vm, ..app.stable_spec().clone() };
        // A copy cannot have what only one app in a cluster can.
        if name != app.name
            && (!spec.routes.is_empty() || !spec.vm.published_ports().is_empty() || spec.project.is_some())
        {
            spec =
                AppSpec { routes: Vec::new(), http_port: None, tls: None, project: None, aliases: Vec::new(), ..spec };
            spec.ready_port = app.stable_spec().checked_port();
            spec.vm.options.iter_mut().for_each(|options| options.network.publish.clear());
            plan.notes
                .push(format!("app {name} does not get the host names, published ports and project of {}", app.name));
        }
        if app.count > 0 {
            let count = app.count;
            plan.notes.push(format!(
                "app {name} is stopped; run `muster app scale {name} {count}` once its original no longer runs"
            ));
        }
        plan.proven_apps.extend(app.stable.map(|_| name.clone()));
        plan.apps.push((name, spec));
        Ok(())
    }

    /// Runs are left out, because the original cluster may have carried them out since.
    fn job(&self, plan: &mut Plan<'a>, job: &'a JobRecord, name: String) -> Result<()> {
        let vm = self.settings(plan, "job", &job.spec.vm, &job.name, &name)?;
        if job.spec.schedule.is_some() || job.spec.each.is_some() {
            plan.notes
                .push(format!("job {name} is paused; run `muster job resume {name}` once its original no longer runs"));
        }
        if !job.open.is_empty() && job.spec.each.is_none() {
            plan.notes.push(format!("the open runs of job {name} ({}) are not restored", job.open.len()));
        }
        plan.jobs.push((name, JobSpec { vm, ..job.spec.clone() }));
        Ok(())
    }

    fn vm(&self, plan: &mut Plan<'a>, vm: &'a VmRecord, name: String) -> Result<()> {
        let spec = self.settings(plan, "VM", &vm.spec, &vm.name, &name)?;
        plan.vms.push((name, spec));
        Ok(())
    }

    /// Adds the volumes and the image of a VM or app to the plan, and returns its settings for this cluster.
    fn settings(
        &self,
        plan: &mut Plan<'a>,
        noun: &str,
        saved: &'a VmSpec,
        saved_name: &str,
        name: &str,
    ) -> Result<VmSpec> {
        let lacks =
            |what: String| refused(format!("{noun} {saved_name} cannot be restored: {what} is not in the backup"));
        let mut spec = saved.clone();
        for mount in saved.options.iter().flat_map(|options| &options.disks.volumes) {
            let (record, file) = self.volume(&mount.name).ok_or_else(|| lacks(format!("its volume {}", mount.name)))?;
            let name = if name == saved_name { mount.name.clone() } else { format!("{name}-{}", mount.name) };
            plan.volumes.insert(record.id, PlannedVolume { name, node: self.node_for(record), file, record });
        }
        if saved.imported_image().is_some_and(|image| !self.image(plan, image)) {
            return Err(lacks(format!("its image {}", saved.image)));
        }
        if let Some(folder) = saved.folders().iter().find(|folder| !self.image(plan, &folder.image)) {
            return Err(lacks(format!("its folder {}", folder.name)));
        }
        if let Some(options) = &mut spec.options {
            options.policy.owner = None;
            options.policy.app = None;
            options.policy.attempt = None;
            options.policy.spread_required = None;
        }
        spec.node = saved.node.and_then(|node| self.namesake(node));
        if let (Some(old), None) = (saved.node, spec.node) {
            let old = self.saved.member_name(old);
            plan.notes.push(format!("{noun} {name} is no longer pinned to {old}, which is not available here"));
        }
        Ok(spec)
    }

    fn volume(&self, name: &str) -> Option<(&'a VolumeRecord, &'a SavedFile)> {
        self.saved.volumes.get(name).zip(self.contents.volumes.get(name))
    }

    /// Adds an image to the plan. Returns false if the backup lacks it.
    fn image(&self, plan: &mut Plan<'a>, image: &'a ImageRef) -> bool {
        let Some(file) = self.contents.images.get(&image.digest) else { return false };
        plan.images.insert(&image.digest, (image, file));
        true
    }

    /// The available node that has the name of a node in the backup.
    fn namesake(&self, old: NodeId) -> Option<NodeId> {
        let name = &self.saved.nodes.get(&old)?.member.name;
        self.nodes.iter().copied().find(|node| self.here.member_name(*node) == name)
    }

    /// Volumes that shared a node do so again, as those of one VM must. A full node is avoided, unless a user is pinned to it.
    fn node_for(&self, volume: &VolumeRecord) -> NodeId {
        // The backup may have been made after only some of them had moved.
        let tied = volume.local_node().map(|_| self.saved.volumes_tied_to(volume));
        let is_pinned = |it: &&VolumeRecord| self.saved.volume_claims(it.id).any(|(_, _, pinned)| pinned.is_some());
        let stays = tied.iter().flatten().any(is_pinned);
        let volume = tied.into_iter().flatten().min_by_key(|it| it.id).unwrap_or(volume);
        let place = self.saved.nodes.keys().position(|node| *node == volume.node).unwrap_or(0);
        let is_full = |node: &NodeId| !stays && self.here.unfitness(*node, Need::default()) == Some(Unfit::Full);
        let in_turn = self.nodes.iter().cycle().skip(place).take(self.nodes.len()).copied();
        self.namesake(volume.node).into_iter().chain(in_turn).min_by_key(is_full).expect("some node is available")
    }
}
