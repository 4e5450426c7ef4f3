//! Connects links with Kafka's client, and gives that the link's secrets.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use auth::acl::Acl;
use kafka::source::{Client, Credentials, Login};
use metadata::links::LinkSpec;
use stream::mirror::source::{
    EpochEnd, Fetched, Position, SourceCluster, SourceError, SourceGroup, SourcePartition, SourceResult, SourceSetting,
};
use tls::outgoing::Encryption;
use tls::{Authorities, Identity};

use super::source_registry::{Connection, RegistryCopy};
use crate::vault::Vault;

#[derive(Clone)]
pub(super) struct Sources {
    pub vault: Vault,
    pub registry: Arc<schemas::Registry>,
}

impl workers::ports::Sources for Sources {
    fn open(&self, spec: &LinkSpec) -> Arc<dyn workers::ports::Source> {
        let access = Arc::new(Access { node: self.clone(), spec: spec.clone() });
        let for_client = access.clone();
        let client = Client::new(spec.brokers.clone(), Box::new(move || Box::pin(for_client.clone().credentials())));
        Arc::new(Source { client, access, schemas: Default::default() })
    }
}

struct Access {
    node: Sources,
    spec: LinkSpec,
}

impl Access {
    async fn secret(&self, name: Option<&String>) -> SourceResult<Option<String>> {
        let Some(name) = name else { return Ok(None) };
        self.node.vault.secret_text(name).await.map(Some).map_err(|failure| SourceError(failure.message))
    }

    async fn authorities(&self) -> SourceResult<Authorities> {
        let authorities = Authorities::only(self.secret(self.spec.ca_secret.as_ref()).await?.as_deref());
        let authorities = authorities.map_err(|error| SourceError(format!("the secret of `--ca-secret`: {error}")))?;
        Ok(authorities.accepting_classic(self.spec.classic_certificates == Some(true)))
    }

    async fn identity(&self) -> SourceResult<Option<Identity>> {
        let pem = self.secret(self.spec.certificate_secret.as_ref()).await?;
        let identity = pem.map(|pem| Identity::from_pem(&pem, &pem)).transpose();
        identity.map_err(|error| SourceError(format!("the link's certificate: {error}")))
    }

    async fn credentials(self: Arc<Self>) -> SourceResult<Credentials> {
        let spec = &self.spec;
        let mut credentials = Credentials::default();
        if spec.tls {
            let identity = self.identity().await?;
            credentials.encryption = Some(Encryption { authorities: self.authorities().await?, identity });
        }
        if let Some(login) = &spec.login {
            let password = self.secret(Some(&login.password_secret)).await?.unwrap_or_default();
            credentials.login = Some(Login { user: login.user.clone(), password, scram: login.scram });
        }
        Ok(credentials)
    }
}

struct Source {
    client: Client,
    access: Arc<Access>,
    schemas: tokio::sync::Mutex<RegistryCopy>,
}

#[async_trait]
impl workers::ports::Source for Source {
    async fn describe(&self, topics: Option<&[String]>) -> SourceResult<SourceCluster> {
        self.client.describe(topics).await
    }

    async fn settings(&self, topics: &[String]) -> SourceResult<BTreeMap<String, SourceResult<Vec<SourceSetting>>>> {
        self.client.settings(topics).await
    }

    async fn has_all_coordinators(&self) -> SourceResult<bool> {
        self.client.has_all_coordinators().await
    }

    async fn groups(&self) -> Vec<SourceResult<Vec<SourceGroup>>> {
        self.client.groups().await
    }

    async fn positions(&self, group: &SourceGroup, stable: bool) -> SourceResult<Vec<Position>> {
        self.client.positions(group, stable).await
    }

    async fn positions_in_bulk(&self, groups: &[&SourceGroup], stable: bool) -> BTreeMap<String, Vec<Position>> {
        self.client.positions_in_bulk(groups, stable).await
    }

    async fn configured_groups(&self) -> SourceResult<Vec<String>> {
        self.client.configured_groups().await
    }

    async fn group_settings(&self, group: &str) -> SourceResult<Option<BTreeMap<String, String>>> {
        self.client.group_settings(group).await
    }

    async fn acls(&self) -> SourceResult<Option<Vec<SourceResult<Acl>>>> {
        self.client.acls().await
    }

    async fn fetch(
        &self,
        wanted: &[(SourcePartition, i64)],
        bytes_max: i32,
    ) -> SourceResult<Vec<SourceResult<Fetched>>> {
        self.client.fetch(wanted, bytes_max).await
    }

    async fn ends(&self, partitions: &[SourcePartition]) -> SourceResult<Vec<SourceResult<i64>>> {
        self.client.ends(partitions).await
    }

    async fn epoch_end(&self, partition: &SourcePartition, epoch: i32) -> SourceResult<EpochEnd> {
        self.client.epoch_end(partition, epoch).await
    }

    async fn open_transaction(&self, partition: &SourcePartition) -> Option<String> {
        self.client.open_transaction(partition).await
    }

    async fn copy_schemas(
        &self,
        say: &workers::ports::SourceSay,
        age_max: Option<base::Millis>,
    ) -> SourceResult<Vec<String>> {
        let Access { node, spec } = &*self.access;
        let Some(url) = &spec.registry else { return Ok(Vec::new()) };
        let read_since = age_max.and_then(|age| Instant::now().checked_sub(Duration::from_millis(age.0)));
        let login = self.access.secret(spec.registry_secret.as_ref()).await?;
        let authorities = self.access.authorities().await?.and_those_of_host();
        let mut copy = self.schemas.lock().await;
        let encryption = Encryption { authorities, identity: self.access.identity().await? };
        let source = Connection::new(url, login, encryption, copy.pace());
        copy.update(&source, &node.registry, say, read_since).await
    }
}
