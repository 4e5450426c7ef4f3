//! Named secrets, and the keys with which everything secret is encrypted. Nothing here can decrypt.

use std::collections::BTreeMap;

use auth::Sealed;
use base::{EndpointId, ErrorCode, Wall};
use minicbor::bytes::ByteVec;
use minicbor::{Decode, Encode};

use crate::apply::{Applied, Context, Refusal, not_found, refuse};
use crate::limits::SECRETS_MAX;
use crate::{CommandResult, Metadata};

/// One key, encrypted for each node that has been a member since it was made.
pub type KeyCopies = BTreeMap<EndpointId, ByteVec>;

/// A key of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ClusterKey {
    #[n(0)]
    pub copies: KeyCopies,
    /// If it works only together with a key file: an empty text encrypted with both, to recognise the right file.
    #[n(1)]
    pub file_check: Option<ByteVec>,
}

/// A named secret.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct SecretRecord {
    #[n(0)]
    pub value: Sealed,
    /// How many values it has had.
    #[n(1)]
    pub version: u64,
    #[n(2)]
    pub changed: Wall,
}

/// A change to secrets or keys.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum SecretChange {
    #[n(0)]
    Put(#[n(0)] String, #[n(1)] Sealed),
    #[n(1)]
    Delete(#[n(0)] String),
    /// Adds the key with this number, unless another node was quicker.
    #[n(2)]
    AddKey(#[n(0)] u32, #[n(1)] ClusterKey),
    /// Gives a key to members that lack it.
    #[n(3)]
    ShareKey(#[n(0)] u32, #[n(1)] KeyCopies),
}

/// What the value of the secret `name` is sealed for.
#[must_use]
pub fn secret_purpose(name: &str) -> String {
    format!("secret/{name}")
}

/// The message for a name that no secret has.
#[must_use]
pub fn no_secret(name: &str) -> String {
    format!("there is no secret {name:?}; `muster secret put` creates one")
}

impl Metadata {
    pub(crate) fn change_secrets(&mut self, context: Context, change: &SecretChange) -> Applied {
        match change {
            SecretChange::Put(name, _)
                if self.tiers.store.as_ref().is_some_and(|it| it.passphrase_secret.as_ref() == Some(name)) =>
            {
                return refuse(
                    ErrorCode::FailedPrecondition,
                    format!("the secret {name} cannot be replaced: only its value decrypts the tiered records"),
                );
            }
            SecretChange::Put(name, value) => {
                let version = self.secrets.get(name).map_or(1, |known| known.version + 1);
                if version == 1 && self.secrets.len() >= SECRETS_MAX {
                    let message = format!("the cluster has {SECRETS_MAX} secrets, its maximum; delete some");
                    return refuse(ErrorCode::FailedPrecondition, message);
                }
                self.secrets.insert(name.clone(), SecretRecord { value: value.clone(), version, changed: context.now });
            }
            SecretChange::Delete(name) => {
                if let Some((kind, user)) = self.secret_users(name).next() {
                    let message = format!("the secret {name} is in use by {kind} {user}; change or delete that first");
                    return refuse(ErrorCode::FailedPrecondition, message);
                }
                self.secrets.remove(name).ok_or_else(|| not_found(no_secret(name)))?;
            }
            SecretChange::AddKey(number, key) => _ = self.cluster_keys.entry(*number).or_insert_with(|| key.clone()),
            SecretChange::ShareKey(number, copies) => {
                let Some(key) = self.cluster_keys.get_mut(number) else {
                    return refuse(ErrorCode::NotFound, format!("the cluster has no key {number}"));
                };
                for (endpoint, copy) in copies {
                    key.copies.entry(*endpoint).or_insert_with(|| copy.clone());
                }
            }
        }
        Ok(CommandResult::Done)
    }

    /// Refuses a reference to a secret that does not exist.
    pub(crate) fn check_secrets<'a>(&self, mut names: impl Iterator<Item = &'a str>) -> Result<(), Refusal> {
        let missing = names.find(|name| !self.secrets.contains_key(*name));
        missing.map_or(Ok(()), |name| refuse(ErrorCode::NotFound, no_secret(name)))
    }

    /// Kind and name of everything that refers to a secret.
    pub fn secret_users<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'static str, &'a str)> {
        let vms = self.vms.values().filter(move |vm| vm.spec.secrets().any(|used| used == name));
        let hooks = self.webhooks.iter().filter(move |(_, hook)| hook.target.secrets().any(|used| used == name));
        let links = self
            .links
            .iter()
            .filter(move |(_, link)| link.phase.copies() && link.spec.secrets().any(|used| used == name));
        let apps = self.apps.values().filter(move |app| {
            app.specs_in_use().any(|it| it.vm.secrets().chain(it.tls_secret()).any(|used| used == name))
        });
        let jobs = self.jobs.values().filter(move |job| job.spec.vm.secrets().any(|used| used == name));
        apps.map(|app| ("app", app.name.as_str()))
            .chain(jobs.map(|job| ("job", job.name.as_str())))
            .chain(vms.map(|vm| ("vm", vm.name.as_str())))
            .chain(hooks.map(|(name, _)| ("webhook", name.as_str())))
            .chain(links.map(|(name, _)| ("link", name.as_str())))
            .chain(
                self.tiers
                    .store
                    .iter()
                    .filter(move |it| it.secrets().any(|used| used == name))
                    .map(|it| ("tier", it.location.as_str())),
            )
    }

    /// The nodes that are to have every key.
    pub fn key_holders(&self) -> impl Iterator<Item = EndpointId> + '_ {
        let trusted = self.nodes.values().filter(|node| node.lifecycle != crate::NodeLifecycle::Removing);
        trusted.map(|node| node.member.address.endpoint)
    }
}
