//! Seals and opens secrets with the cluster's keys.
//! docs/contribute/design/security.md has the reasons.

mod cipher;
mod key_file;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use auth::Sealed;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{EndpointId, ErrorCode, GroupId, Mono};
use engine::{Request, RequestError, Target};
use futures::future::BoxFuture;
use metadata::{ClusterKey, Command, KeyCopies, Metadata, SecretChange};
use runtime::Clock;
use transport::Identity;
use workers::Failure;

use self::cipher::Key;
use crate::error::NodeError;
use crate::handle::NodeHandle;

const FILE_CHECK_PURPOSE: &str = "key-file-check";

#[derive(Clone)]
pub(crate) struct Vault {
    handle: NodeHandle,
    identity: Identity,
    key_file: Option<Arc<str>>,
}

fn error(code: ErrorCode, message: &str) -> RequestError {
    RequestError { code, message: message.to_owned(), leader: None }
}

fn copies(secret: &[u8], nodes: impl Iterator<Item = EndpointId>) -> KeyCopies {
    nodes.filter_map(|node| Some((node, cipher::wrap_key(secret, node)?.into()))).collect()
}

impl Vault {
    pub fn new(handle: NodeHandle, identity: Identity, key_file: Option<&Path>) -> Result<Vault, NodeError> {
        Ok(Vault { handle, identity, key_file: key_file.map(key_file::read).transpose()?.map(Into::into) })
    }

    /// Starts a new key if a former member knows the newest, or if that does not use this node's key file yet.
    pub async fn seal(&self, purpose: &str, plain: &[u8], deadline: Mono) -> Result<Sealed, RequestError> {
        let metadata = self.latest(deadline).await?;
        let suits = |key: &ClusterKey| {
            key.copies.keys().all(|holder| metadata.key_holders().any(|member| member == *holder))
                && (key.file_check.is_some() || self.key_file.is_none())
        };
        let mut suitable = None;
        if let Some((number, newest)) = metadata.cluster_keys.get_max() {
            // A node without the right key file must not start a key that does without it.
            self.awaited_key(*number, deadline).await?;
            suitable = suits(newest).then_some(*number);
        }
        let key = match suitable {
            Some(number) => number,
            None => self.add_key(&metadata, deadline).await?,
        };
        Ok(Sealed { key, bytes: self.awaited_key(key, deadline).await?.encrypt(purpose, plain) })
    }

    pub fn open(&self, purpose: &str, sealed: &Sealed) -> Result<Vec<u8>, RequestError> {
        let plain = self.key(sealed.key)?.decrypt(purpose, &sealed.bytes);
        plain.ok_or_else(|| error(ErrorCode::FailedPrecondition, "a stored secret is damaged: set it again"))
    }

    /// The value of a named secret.
    pub async fn secret(&self, name: &str) -> Result<Vec<u8>, Failure> {
        let metadata = self.handle.metadata();
        let Some(secret) = metadata.secrets.get(name) else {
            return Err(Failure::new(ErrorCode::NotFound, metadata::no_secret(name)));
        };
        self.awaited_key(secret.value.key, Clock.now().mono.plus(REQUEST_DEADLINE_DEFAULT))
            .await
            .and_then(|_| self.open(&metadata::secret_purpose(name), &secret.value))
            .map_err(|error| Failure::new(error.code, format!("cannot open the secret {name}: {error}")))
    }

    /// The same as text, without the byte order mark and last line ending that `echo` and editors add.
    pub async fn secret_text(&self, name: &str) -> Result<String, Failure> {
        let text = rpc::decode_text(&self.secret(name).await?);
        if text.contains(['\0', char::REPLACEMENT_CHARACTER]) {
            let message = format!("the secret {name} is not text, so it can only be used as a file in a VM");
            return Err(Failure::new(ErrorCode::InvalidArgument, message));
        }
        Ok(text.trim_end_matches(['\r', '\n']).to_owned())
    }

    async fn latest(&self, deadline: Mono) -> Result<Arc<Metadata>, RequestError> {
        self.handle.request(Target::Here, deadline, Request::Barrier).await?;
        Ok(self.handle.metadata())
    }

    async fn add_key(&self, metadata: &Metadata, deadline: Mono) -> Result<u32, RequestError> {
        let (number, secret) = (metadata.cluster_keys.len() as u32, cipher::random::<32>());
        let check = |file: &str| Key::of_secrets(&secret, file.as_bytes()).encrypt(FILE_CHECK_PURPOSE, &[]).into();
        let file_check = self.key_file.as_deref().map(check);
        let change =
            SecretChange::AddKey(number, ClusterKey { copies: copies(&secret, metadata.key_holders()), file_check });
        self.handle
            .request(Target::Leader(GroupId::META), deadline, Request::Command(Command::ChangeSecrets { change }))
            .await?;
        Ok(number)
    }

    fn own_copy(&self, key: &ClusterKey) -> Option<Vec<u8>> {
        cipher::unwrap_key(key.copies.get(&self.identity.endpoint())?, &self.identity)
    }

    async fn awaited_key(&self, number: u32, deadline: Mono) -> Result<Key, RequestError> {
        let (mut states, me) = (self.handle.metadata.clone(), self.identity.endpoint());
        let has_it =
            |state: &Arc<Metadata>| state.cluster_keys.get(&number).is_some_and(|it| it.copies.contains_key(&me));
        let within = Duration::from_millis(deadline.since(Clock.now().mono).0);
        drop(tokio::time::timeout(within, states.wait_for(has_it)).await);
        self.key(number)
    }

    fn key(&self, number: u32) -> Result<Key, RequestError> {
        let metadata = self.handle.metadata();
        let Some((secret, record)) = metadata.cluster_keys.get(&number).and_then(|it| Some((self.own_copy(it)?, it)))
        else {
            return Err(error(ErrorCode::Busy, "this node waits for another member to give it the key for secrets"));
        };
        let Some(check) = &record.file_check else { return Ok(Key::of_secrets(&secret, &[])) };
        let key = Key::of_secrets(&secret, self.key_file.as_deref().unwrap_or_default().as_bytes());
        let message = "this node lacks the key file with which secrets were encrypted: start it with \
                       `secrets_key_file` naming a copy of that file";
        key.decrypt(FILE_CHECK_PURPOSE, check).map(|_| key).ok_or_else(|| error(ErrorCode::FailedPrecondition, message))
    }
}

impl ports::Vault for Vault {
    fn seal<'a>(
        &'a self,
        purpose: &'a str,
        plain: &'a [u8],
        deadline: Mono,
    ) -> BoxFuture<'a, Result<Sealed, RequestError>> {
        Box::pin(Vault::seal(self, purpose, plain, deadline))
    }

    fn open(&self, purpose: &str, sealed: &Sealed) -> Result<Vec<u8>, RequestError> {
        Vault::open(self, purpose, sealed)
    }

    fn rotate(&self, deadline: Mono) -> BoxFuture<'_, Result<u32, RequestError>> {
        Box::pin(async move { self.add_key(&*self.latest(deadline).await?, deadline).await })
    }
}

#[async_trait]
impl workers::ports::Secrets for Vault {
    fn copy_key(&self, key: &ClusterKey, receivers: &[EndpointId]) -> KeyCopies {
        self.own_copy(key).map(|secret| copies(&secret, receivers.iter().copied())).unwrap_or_default()
    }

    async fn text(&self, name: &str) -> Result<String, Failure> {
        self.secret_text(name).await
    }
}
