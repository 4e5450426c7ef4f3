//! The part of the cluster's state that a backup saves, and how a fresh cluster adopts it.
//!
//! Saving, resealing, the check for a cluster in use and adopting each name every field of [`Metadata`] and use no `..`,
//! so a new table does not compile until all four have decided what to do with it.

use std::sync::Arc;

use auth::{AccessMode, Sealed};
use base::ErrorCode;
use base::limits::RECOVERY_IDS_SKIPPED;
use base::simulation::{Plant, planted};
use itertools::Itertools;

use crate::access::TokenHolder;
use crate::apply::{Context, Refusal, refuse};
use crate::limits::RESTORE_REVISIONS_SKIPPED;
use crate::state::NextIds;
use crate::{Access, BeamChange, Metadata, WebhookRecord};

/// What a sealed value of the state is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SealedFor<'a> {
    Secret(&'a str),
    WebhookUrl,
    Authority,
    SsoClient,
    Beam,
}

impl Metadata {
    /// The state to save in a backup.
    #[must_use]
    pub fn for_backup(&self) -> Metadata {
        let mut kv = self.kv.clone();
        kv.forget_history(self.revision());
        let mut access = self.access.clone();
        access.remove_tokens(|_, token| token.holder.is_invitation());
        Metadata {
            kv,
            access,
            cluster: self.cluster,
            cluster_incarnation: self.cluster_incarnation,
            recovery: self.recovery,
            applied: self.applied,
            revision_base: self.revision_base,
            offsets_topic_id: self.offsets_topic_id,
            history_topic_id: self.history_topic_id,
            audit_started: self.audit_started,
            outbox_next: self.outbox_next,
            outbox_dropped: self.outbox_dropped,
            outbox_first: self.outbox_first,
            cluster_version: self.cluster_version,
            version_hold: self.version_hold,
            next: self.next,
            replica_index: crate::ReplicaIndex::default(),
            nodes: self.nodes.clone(),
            departed: self.departed.clone(),
            alerts: self.alerts.clone(),
            broker_settings: self.broker_settings.clone(),
            cluster_settings: self.cluster_settings.clone(),
            group_settings: self.group_settings.clone(),
            topics: self.topics.clone(),
            attachments: self.attachments.clone(),
            vms: self.vms.clone(),
            apps: self.apps.clone(),
            jobs: self.jobs.clone(),
            vm_names: self.vm_names.clone(),
            volumes: self.volumes.clone(),
            images: self.images.clone(),
            image_copies: self.image_copies.clone(),
            secrets: self.secrets.clone(),
            webhooks: self.webhooks.clone(),
            acls: self.acls.clone(),
            quotas: self.quotas.clone(),
            authorities: self.authorities.clone(),
            sso: self.sso.clone(),
            schemas: self.schemas.clone(),
            conditions: Default::default(),
            setbacks: 0,
            tiers: Arc::new(crate::tiers::Tiers { store: self.tiers.store.clone(), ..Default::default() }),
            predates_balancing: self.predates_balancing,
            // These tables are valid only for these nodes, or only at this moment.
            links: Default::default(),
            partitions: Default::default(),
            coordinators: Default::default(),
            cluster_keys: Default::default(),
            tokens: Default::default(),
            sessions: Default::default(),
            outbox: Default::default(),
            once: Default::default(),
            backups: Default::default(),
            // The restored cluster orders its own certificates.
            acme: Default::default(),
        }
    }

    /// Passes every sealed value of a backup to `visit`, always in the same order.
    pub fn visit_sealed(&mut self, mut visit: impl FnMut(SealedFor<'_>, &mut Sealed)) {
        let Metadata {
            secrets,
            webhooks,
            links: _,
            attachments,
            authorities,
            sso,
            // These hold no sealed value, or `for_backup()` does not save them.
            cluster: _,
            cluster_incarnation: _,
            recovery: _,
            applied: _,
            revision_base: _,
            backups: _,
            nodes: _,
            alerts: _,
            broker_settings: _,
            cluster_settings: _,
            group_settings: _,
            offsets_topic_id: _,
            history_topic_id: _,
            topics: _,
            partitions: _,
            coordinators: _,
            vms: _,
            apps: _,
            jobs: _,
            vm_names: _,
            cluster_keys: _,
            access: _,
            tokens: _,
            acls: _,
            quotas: _,
            images: _,
            image_copies: _,
            sessions: _,
            audit_started: _,
            outbox: _,
            outbox_next: _,
            outbox_dropped: _,
            outbox_first: _,
            departed: _,
            kv: _,
            schemas: _,
            volumes: _,
            once: _,
            acme: _,
            cluster_version: _,
            version_hold: _,
            tiers: _,
            conditions: _,
            setbacks: _,
            predates_balancing: _,
            next: _,
            replica_index: _,
        } = self;
        for (name, mut secret) in secrets.clone() {
            visit(SealedFor::Secret(&name), &mut secret.value);
            secrets.insert(name, secret);
        }
        for (name, mut hook) in webhooks.clone() {
            visit(SealedFor::WebhookUrl, &mut hook.target.url);
            webhooks.insert(name, hook);
        }
        for (name, mut attachment) in attachments.clone() {
            visit(SealedFor::Beam, &mut attachment.settings.cookie);
            if let Some((_, key)) = attachment.settings.tls.as_mut().and_then(|tls| tls.identity.as_mut()) {
                visit(SealedFor::Beam, key);
            }
            attachments.insert(name, attachment);
        }
        for authority in authorities {
            visit(SealedFor::Authority, &mut authority.key);
        }
        if let Some(secret) = sso.as_mut().and_then(|sso| Arc::make_mut(sso).settings.client_secret.as_mut()) {
            visit(SealedFor::SsoClient, secret);
        }
    }

    /// Why a whole cluster cannot be restored here, if that is so. One user may exist: somebody has to log in to restore.
    #[must_use]
    pub fn in_use(&self) -> Option<String> {
        let Metadata {
            topics,
            kv,
            vms,
            apps,
            jobs,
            volumes,
            images,
            secrets,
            schemas,
            access,
            acls,
            quotas,
            webhooks,
            links,
            attachments,
            // A restore may merge or replace these, or leaves them alone.
            cluster: _,
            cluster_incarnation: _,
            recovery: _,
            applied: _,
            revision_base: _,
            backups: _,
            nodes: _,
            alerts: _,
            broker_settings: _,
            cluster_settings: _,
            group_settings: _,
            offsets_topic_id: _,
            history_topic_id: _,
            partitions: _,
            coordinators: _,
            vm_names: _,
            cluster_keys: _,
            tokens: _,
            authorities: _,
            image_copies: _,
            sessions: _,
            audit_started: _,
            sso: _,
            outbox: _,
            outbox_next: _,
            outbox_dropped: _,
            outbox_first: _,
            departed: _,
            once: _,
            acme: _,
            cluster_version: _,
            version_hold: _,
            tiers: _,
            conditions: _,
            setbacks: _,
            predates_balancing: _,
            next: _,
            replica_index: _,
        } = self;
        let counts = [
            ("topics", topics.keys().filter(|name| self.own_topic(name).is_none()).count()),
            ("keys", kv.range("", None).count()),
            ("leases", kv.leases.len()),
            ("VMs", vms.len()),
            ("apps", apps.len()),
            ("jobs", jobs.len()),
            ("volumes", volumes.len()),
            ("images", images.len()),
            ("secrets", secrets.keys().filter(|name| !self.is_secret_of_store(name)).count()),
            ("schema subjects", schemas.subjects.len()),
            ("users", Some(access.users.len()).filter(|users| *users > 1).unwrap_or(0)),
            ("ACLs", acls.count()),
            ("quotas", quotas.len()),
            ("webhooks", webhooks.len()),
            ("links", links.len()),
            ("Erlang clusters", attachments.len()),
        ];
        let found = counts.iter().filter(|it| it.1 > 0).map(|(what, count)| format!("{what}: {count}")).join(", ");
        (!found.is_empty()).then(|| {
            format!(
                "this cluster is in use ({found}); restore a whole backup onto a new cluster, or choose one part with \
                 `--topic`, `--volume` or `--vm`"
            )
        })
    }

    /// A new cluster may have its store already, so that a restore can upload.
    fn is_secret_of_store(&self, name: &str) -> bool {
        let mut names = self.tiers.store.iter().flat_map(crate::tiers::TierStore::secrets);
        self.cluster_version >= base::ClusterVersion::V6 && names.any(|it| it == name)
    }

    /// Takes over the saved tables that refer to no node and no file. If a table replaces this cluster's own,
    /// [`Metadata::in_use`] must count it.
    pub(super) fn adopt(&mut self, context: Context, saved: Metadata) -> Result<(), Refusal> {
        let saved_revision = saved.revision();
        let Metadata {
            cluster_settings,
            broker_settings,
            group_settings,
            kv,
            schemas,
            secrets,
            acls,
            quotas,
            sso,
            authorities,
            access,
            audit_started,
            tiers,
            conditions: _,
            setbacks: _,
            webhooks,
            links: _,
            attachments,
            next: NextIds { lease: next_lease, node: _, replica: _, group: _, session: _, vm: _, token: _ },
            replica_index: _,
            // Both are part of `saved_revision`.
            applied: _,
            revision_base: _,
            // The restore stages these one by one, with their data.
            topics: _,
            vms: _,
            apps: _,
            jobs: _,
            vm_names: _,
            volumes: _,
            images: _,
            image_copies: _,
            // This cluster keeps its own identity, members, version and events.
            cluster: _,
            cluster_incarnation: _,
            recovery: _,
            nodes: _,
            departed: _,
            cluster_version: _,
            version_hold: _,
            predates_balancing: _,
            offsets_topic_id: _,
            history_topic_id: _,
            outbox_next: _,
            outbox_dropped: _,
            outbox_first: _,
            // This cluster raises an alert again if its cause still holds.
            alerts: _,
            // `for_backup()` does not save these.
            partitions: _,
            coordinators: _,
            cluster_keys: _,
            tokens: _,
            sessions: _,
            outbox: _,
            once: _,
            acme: _,
            backups: _,
        } = saved;

        self.cluster_settings.extend(cluster_settings);
        self.check_cluster_changes(&[]).or_else(|reason| {
            let advice = "reset this cluster's value with `muster cluster configure`";
            refuse(ErrorCode::FailedPrecondition, format!("with the settings of the backup, {reason}: {advice}"))
        })?;
        // The old cluster kept running after the backup. Its revisions (fencing tokens) and ids must not be reused.
        self.revision_base = self.revision_base.max(saved_revision + RESTORE_REVISIONS_SKIPPED);
        self.next.lease = self.next.lease.max(next_lease + RECOVERY_IDS_SKIPPED);
        if !planted(Plant::RestoreForgetsKeys) {
            self.kv = kv;
        }
        self.kv.forget_history(self.revision());
        self.schemas = schemas;
        self.schemas.skip_ids();
        let of_store =
            Vec::from_iter(self.secrets.clone().into_iter().filter(|(name, _)| self.is_secret_of_store(name)));
        self.secrets = secrets;
        self.secrets.extend(of_store);
        // Each cluster has a folder of its own in the store.
        if self.tiers.store.is_none() && self.cluster_version >= base::ClusterVersion::V5 {
            self.tiers = tiers;
        }
        self.group_settings.extend(group_settings);
        self.acls = acls;
        self.quotas = quotas;
        self.sso = sso.or(self.sso.take());
        self.broker_settings.extend(broker_settings.into_iter().filter(|(node, _)| node.is_none()));
        if !authorities.is_empty() {
            self.authorities = authorities;
        }
        self.adopt_access(access);
        if audit_started {
            self.start_audit(context)?;
        }
        for (id, (name, hook)) in (1..).zip(webhooks) {
            // Other webhooks have indexes as their ids. These need ids that differ from those, and from each other.
            let id = context.index.saturating_add(RESTORE_REVISIONS_SKIPPED * id);
            self.webhooks.insert(name, WebhookRecord { id, next: self.outbox_next, failure: None, ..hook });
        }
        let holder = self.nodes.keys().copied().find(|node| self.takes_replicas(*node)).unwrap_or_default();
        for (name, old) in attachments {
            let attach = BeamChange::Attach { settings: Box::new(old.settings), holder, nodes: old.nodes };
            self.change_beam(context, &name, &attach)?;
        }
        Ok(())
    }

    /// Merges the saved users and tokens. The user who restores keeps their password and stays logged in.
    fn adopt_access(&mut self, mut saved: Access) {
        let access = &mut self.access;
        saved.remove_tokens(
            |_, token| matches!(&token.holder, TokenHolder::User(name) if access.users.contains_key(name)),
        );
        let Access { mode, decoy_seed, users, tokens } = saved;
        access.tokens.extend(tokens);
        for (name, user) in users {
            access.users.entry(name).or_insert(user);
        }
        access.decoy_seed = decoy_seed.or(access.decoy_seed);
        if access.mode == AccessMode::Off || mode == AccessMode::Enforced {
            access.mode = mode;
        }
    }
}
