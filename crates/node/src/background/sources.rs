//! Connects links with Kafka's client, and gives that the link's secrets.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use auth::acl::Acl;
use kafka::source::{Client, Credentials, Login};
use metadata::links::LinkSpec;
use stream::mirror::source::{
    EpochEnd, Fetched, Position, SourceCluster, SourceError, SourceGroup, SourcePartition, SourceResult, SourceSetting,
};
use tls::{Identity, Trust};

use super::source_registry::SourceRegistry;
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
        Arc::new(Source { client, access })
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

    async fn credentials(self: Arc<Self>) -> SourceResult<Credentials> {
        let spec = &self.spec;
        let mut credentials = Credentials::default();
        if spec.tls {
            credentials.trust =
                Some(self.secret(spec.ca_secret.as_ref()).await?.map_or(Trust::System, Trust::Authorities));
        }
        if let Some(pem) = self.secret(spec.certificate_secret.as_ref()).await? {
            credentials.identity = Some(
                Identity::from_pem(&pem, &pem)
                    .map_err(|error| SourceError(format!("the link's certificate: {error}")))?,
            );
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

    async fn copy_schemas(&self) -> SourceResult<()> {
        let Access { node, spec } = &*self.access;
        let Some(url) = &spec.registry else { return Ok(()) };
        let login = self.access.secret(spec.registry_secret.as_ref()).await?;
        let authorities = self.access.secret(spec.ca_secret.as_ref()).await?;
        SourceRegistry::new(url, login, authorities.as_deref())?.copy_to(&node.registry).await
    }
}
