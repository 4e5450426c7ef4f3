//! The cluster's state as a backup has it, and how a fresh cluster takes that over.

use auth::{AccessMode, Sealed};
use base::ErrorCode;
use base::limits::RECOVERY_IDS_SKIPPED;

use crate::access::TokenHolder;
use crate::apply::{Context, refuse};
use crate::limits::RESTORE_REVISIONS_SKIPPED;
use crate::{BeamChange, CommandResult, Metadata, WebhookRecord};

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
    /// Without what belongs to these nodes or to this moment.
    #[must_use]
    pub fn for_backup(&self) -> Metadata {
        let mut saved = self.clone();
        saved.kv.forget_history(saved.revision());
        saved.access.remove_tokens(|_, token| token.holder.is_invitation());
        Metadata {
            partitions: Default::default(),
            coordinators: Default::default(),
            cluster_keys: Default::default(),
            tokens: Default::default(),
            sessions: Default::default(),
            outbox: Default::default(),
            once: Default::default(),
            backups: Default::default(),
            ..saved
        }
    }

    /// Hands every sealed value that a backup has to `visit`, always in the same order.
    pub fn visit_sealed(&mut self, mut visit: impl FnMut(SealedFor<'_>, &mut Sealed)) {
        for (name, mut secret) in self.secrets.clone() {
            visit(SealedFor::Secret(&name), &mut secret.value);
            self.secrets.insert(name, secret);
        }
        for (name, mut hook) in self.webhooks.clone() {
            visit(SealedFor::WebhookUrl, &mut hook.target.url);
            self.webhooks.insert(name, hook);
        }
        for (name, mut attachment) in self.attachments.clone() {
            visit(SealedFor::Beam, &mut attachment.settings.cookie);
            if let Some((_, key)) = attachment.settings.tls.as_mut().and_then(|tls| tls.identity.as_mut()) {
                visit(SealedFor::Beam, key);
            }
            self.attachments.insert(name, attachment);
        }
        for authority in &mut self.authorities {
            visit(SealedFor::Authority, &mut authority.key);
        }
        if let Some(secret) =
            self.sso.as_mut().and_then(|sso| std::sync::Arc::make_mut(sso).settings.client_secret.as_mut())
        {
            visit(SealedFor::SsoClient, secret);
        }
    }

    /// Why a whole cluster cannot be restored here, if that is so. One user may exist: somebody has to log in to restore.
    #[must_use]
    pub fn in_use(&self) -> Option<String> {
        let counts = [
            ("topics", self.topics.keys().filter(|name| self.own_topic(name).is_none()).count()),
            ("keys", self.kv.range("", None).count()),
            ("leases", self.kv.leases.len()),
            ("VMs", self.vms.len()),
            ("volumes", self.volumes.len()),
            ("images", self.images.len()),
            ("secrets", self.secrets.len()),
            ("schema subjects", self.schemas.subjects.len()),
            ("users", Some(self.access.users.len()).filter(|users| *users > 1).unwrap_or(0)),
            ("ACLs", self.acls.count()),
            ("quotas", self.quotas.len()),
            ("webhooks", self.webhooks.len()),
            ("Erlang clusters", self.attachments.len()),
        ];
        let found: Vec<_> =
            counts.iter().filter(|it| it.1 > 0).map(|(what, count)| format!("{what}: {count}")).collect();
        (!found.is_empty()).then(|| {
            format!(
                "this cluster is in use ({}); restore a whole backup onto a new cluster, or choose one part with \
                 `--topic`, `--volume` or `--vm`",
                found.join(", ")
            )
        })
    }

    /// Takes over the tables that refer to no node and no file.
    pub(super) fn adopt(&mut self, context: Context, saved: Metadata) -> Result<(), CommandResult> {
        self.cluster_settings.extend(saved.cluster_settings.clone());
        self.check_cluster_changes(&[]).map_err(|reason| {
            let advice = "reset this cluster's value with `muster cluster configure`";
            refuse(ErrorCode::FailedPrecondition, format!("with the settings of the backup, {reason}: {advice}"))
        })?;
        // The old cluster went on after the backup: its revisions, which are fencing tokens, and its ids are not used again.
        self.revision_base = self.revision_base.max(saved.revision() + RESTORE_REVISIONS_SKIPPED);
        self.next.lease = self.next.lease.max(saved.next.lease + RECOVERY_IDS_SKIPPED);
        self.kv = saved.kv;
        self.kv.forget_history(self.revision());
        self.schemas = saved.schemas;
        self.schemas.skip_ids();
        (self.secrets, self.acls, self.quotas) = (saved.secrets, saved.acls, saved.quotas);
        self.sso = saved.sso.or(self.sso.take());
        self.broker_settings.extend(saved.broker_settings.into_iter().filter(|(node, _)| node.is_none()));
        if !saved.authorities.is_empty() {
            self.authorities = saved.authorities;
        }
        self.adopt_access(saved.access);
        if saved.audit_started {
            super::restore::accepted(self.start_audit(context))?;
        }
        for (id, (name, hook)) in (1..).zip(saved.webhooks) {
            // Other webhooks have indexes as their ids. These need ids that differ from those, and from each other.
            let id = context.index.saturating_add(RESTORE_REVISIONS_SKIPPED * id);
            self.webhooks.insert(name, WebhookRecord { id, next: self.outbox_next, failure: None, ..hook });
        }
        let holder = self.nodes.keys().copied().find(|node| self.takes_replicas(*node)).unwrap_or_default();
        for (name, old) in saved.attachments {
            let attach = BeamChange::Attach { settings: Box::new(old.settings), holder, nodes: old.nodes };
            super::restore::accepted(self.change_beam(context, &name, &attach))?;
        }
        Ok(())
    }

    /// Whoever restores keeps their password and stays logged in.
    fn adopt_access(&mut self, mut saved: crate::Access) {
        let access = &mut self.access;
        saved.remove_tokens(
            |_, token| matches!(&token.holder, TokenHolder::User(name) if access.users.contains_key(name)),
        );
        access.tokens.extend(saved.tokens);
        for (name, user) in saved.users {
            access.users.entry(name).or_insert(user);
        }
        access.decoy_seed = saved.decoy_seed.or(access.decoy_seed);
        if access.mode == AccessMode::Off || saved.mode == AccessMode::Enforced {
            access.mode = saved.mode;
        }
    }
}
