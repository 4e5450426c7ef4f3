//! Keeps a cluster that runs on old copies of its data directories from changing the original's objects.
//!
//! One partition's leader notices it, but every node must know: also after a restart, and after that partition's topic is
//! deleted. So the finding is replicated. It ends with a recovery, or when the store has no such objects any more.

use base::simulation::{Plant, planted};
use base::{ClusterVersion, GroupId};
use engine::Target;
use futures::TryStreamExt;
use metadata::tiers::{NewerObject, TierChange};
use stream::tier::{ObjectName, TierRequest};

use super::Tiers;
use super::store::{failure, unfit};
use crate::Result;

impl Tiers {
    /// The path of an object which shows that this cluster is a copy.
    pub(super) fn newer_object(&self) -> Option<String> {
        let seen = self.led.lock().values().find_map(|condition| condition.newer_object);
        let NewerObject { group, name } = self.context.metadata().tiers.newer_object.or(seen)?;
        Some(self.path(group, &name))
    }

    /// Fails while the node must not change the store.
    pub(super) fn check_not_a_copy(&self) -> Result<()> {
        match self.newer_object() {
            Some(_) => Err(unfit("this node runs on an old copy of its data directory, and leaves the store alone")),
            None => Ok(()),
        }
    }

    /// Fails if an object that was newer than an audit's status is newer than the present one too.
    pub(super) async fn judge_newer(&self, group: GroupId, object: Option<ObjectName>) -> Result<()> {
        let mut newer = self.compare_again(group, object).await?;
        let state = self.context.metadata();
        let can_note = state.tiers.newer_object.is_none()
            && state.cluster_version >= ClusterVersion::V6
            && !planted(Plant::TierCopyForgottenWithTopic);
        if can_note && newer.is_some() && !planted(Plant::TierTrustsDeposedLeader) {
            // A leader that has not yet heard of its successor sees newer objects too.
            self.ask(group, TierRequest::Confirm).await?;
            newer = self.compare_again(group, object).await?;
        }
        if can_note && newer.is_some() {
            self.change(TierChange::NoteNewer(newer)).await?;
        }
        self.check_not_a_copy()
    }

    /// Returns the object if it is newer than the present status. This node then leaves the store alone while it leads.
    async fn compare_again(&self, group: GroupId, mut object: Option<ObjectName>) -> Result<Option<NewerObject>> {
        if object.is_some() {
            let status = self.status(Target::Here, group).await?;
            object.take_if(|it| !status.is_outrun_by(it, self.recovery(group)));
        }
        let newer = object.map(|name| NewerObject { group, name });
        self.led.lock().entry(group).or_default().newer_object = newer;
        Ok(newer)
    }

    /// The original's retention may delete the noted object. A later one of its partition then takes its place.
    pub(super) async fn review_newer(&self) -> Result<()> {
        let Some(NewerObject { group, name: noted }) = self.context.metadata().tiers.newer_object else {
            return Ok(());
        };
        let (files, folder) = (self.files().await?, self.folder(group));
        if files.backend().get_range(&self.path(group, &noted), 0..1).await.map_err(failure)?.is_some() {
            return Ok(());
        }
        let mut latest = None;
        let mut entries = files.backend().scan(&folder);
        while let Some(entry) = entries.try_next().await.map_err(failure)? {
            let is_as_new = |name: &ObjectName| name.recovery == noted.recovery && name.revision >= noted.revision;
            latest = latest.max(ObjectName::parse(&entry.name).filter(is_as_new));
        }
        // An empty mount point has no objects either.
        files.check().await.map_err(failure)?;
        self.change(TierChange::NoteNewer(latest.map(|name| NewerObject { group, name }))).await
    }
}
