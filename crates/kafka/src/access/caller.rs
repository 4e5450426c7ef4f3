//! The sender of one request: checks its rights, and reports its refusals and changes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use auth::AuditEntry;
use auth::acl::{AclOperation, CLUSTER_NAME, Refusal, ResourceType};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;
use metadata::KafkaRights;
use parking_lot::Mutex;

use super::needs::needs;
use super::report::{Reporter, shown};
use super::{ANONYMOUS, INTERFACE, Login};
use crate::api::create_topics::Failure;
use crate::limits::KAFKA_REQUEST_REFUSALS_MAX;

/// A request lacks a right on a resource of this type. It has been logged and audited.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Denied(ResourceType);

impl Denied {
    pub(crate) fn code(self) -> i16 {
        ResponseError::from(self).code()
    }
}

impl From<Denied> for ResponseError {
    fn from(denied: Denied) -> ResponseError {
        match denied.0 {
            ResourceType::Topic => ResponseError::TopicAuthorizationFailed,
            ResourceType::Group => ResponseError::GroupAuthorizationFailed,
            ResourceType::Cluster => ResponseError::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => ResponseError::TransactionalIdAuthorizationFailed,
        }
    }
}

/// The rule itself would tell the client of names that it may not see.
pub(crate) const NOT_AUTHORIZED: &str = "not authorized: an admin finds the missing rule in `muster audit`";

impl From<Denied> for Failure {
    fn from(denied: Denied) -> Failure {
        (denied.into(), NOT_AUTHORIZED.to_owned())
    }
}

pub(crate) struct Caller {
    pub(crate) api: ApiKey,
    /// As of the start of the request.
    pub(crate) rights: KafkaRights,
    pub(crate) guest: Option<base::StartId>,
    host: IpAddr,
    reporter: Arc<Reporter>,
    /// A topic is looked up for each of its partitions, but reported once.
    reported: Mutex<BTreeSet<(ResourceType, String)>>,
}

impl Caller {
    pub(crate) fn new(api: ApiKey, rights: KafkaRights, login: &Login, reporter: Arc<Reporter>) -> Caller {
        Caller { api, rights, guest: login.guest, host: login.host, reporter, reported: Mutex::default() }
    }

    /// Its name in quotas.
    pub(crate) fn user(&self) -> &str {
        self.rights.subject().map_or(ANONYMOUS, |subject| &subject.user)
    }

    pub(crate) fn is_anonymous(&self) -> bool {
        self.rights.subject().is_none()
    }

    /// Checks what this kind of request needs on a resource.
    pub(crate) fn authorize(&self, resource: ResourceType, name: &str) -> Result<(), Denied> {
        match needs(self.api).into_iter().flatten().find(|(needed_on, _)| *needed_on == resource) {
            Some((_, operation)) => self.require(*operation, resource, name),
            None if self.rights.is_super_user() => Ok(()),
            None => Err(self.refuse(AclOperation::All, resource, name, &Refusal::AdminsOnly)),
        }
    }

    pub(crate) fn authorize_cluster(&self) -> Result<(), Denied> {
        self.authorize(ResourceType::Cluster, CLUSTER_NAME)
    }

    /// Creating a topic takes Create on the cluster, or on the topic.
    pub(crate) fn authorize_creation(&self, topic: &str) -> Result<(), Denied> {
        if self.may_on_cluster(AclOperation::Create) {
            return Ok(());
        }
        self.require(AclOperation::Create, ResourceType::Topic, topic)
    }

    /// Reports nothing: for lists, and for what has an alternative.
    pub(crate) fn may(&self, operation: AclOperation, resource: ResourceType, name: &str) -> bool {
        self.rights.check(operation, resource, name).is_ok()
    }

    pub(crate) fn may_on_cluster(&self, operation: AclOperation) -> bool {
        self.may(operation, ResourceType::Cluster, CLUSTER_NAME)
    }

    /// Whether it may know that the resource exists.
    pub(crate) fn sees(&self, resource: ResourceType, name: &str) -> bool {
        self.may(AclOperation::Describe, resource, name)
    }

    /// One bit for each operation that is allowed (KIP-430); none unless the resource may be described.
    pub(crate) fn operations(&self, resource: ResourceType, name: &str) -> i32 {
        let allowed = resource.operations().iter().filter(|it| self.may(**it, resource, name));
        if self.sees(resource, name) { allowed.map(|it| 1 << *it as i32).sum() } else { 0 }
    }

    /// Begins the audit entry of a change. It is written when the result is dropped.
    pub(crate) fn audit(&self, objects: Vec<String>) -> Change {
        Change { reporter: self.reporter.clone(), entry: AuditEntry { objects, ..self.entry() }, result: None }
    }

    fn entry(&self) -> AuditEntry {
        let who = if self.is_anonymous() { auth::Principal::ANONYMOUS } else { self.user() };
        AuditEntry::new(INTERFACE, format!("{:?}", self.api), Some(who), Some(self.host))
    }

    fn require(&self, operation: AclOperation, resource: ResourceType, name: &str) -> Result<(), Denied> {
        self.rights.check(operation, resource, name).map_err(|refusal| self.refuse(operation, resource, name, &refusal))
    }

    fn refuse(&self, operation: AclOperation, resource: ResourceType, name: &str, refusal: &Refusal) -> Denied {
        let mut reported = self.reported.lock();
        if reported.len() < KAFKA_REQUEST_REFUSALS_MAX && reported.insert((resource, shown(name))) {
            let name = shown(name);
            let reason = match refusal {
                Refusal::DeniedBy(acl) => format!("denied by the ACL `{acl}`"),
                Refusal::AdminsOnly => "needs the role admin, for everything".to_owned(),
                Refusal::Missing(role) => {
                    format!(
                        "needs the role {role}, or the ACL `allow {} {operation} on {resource} {name}`",
                        self.user()
                    )
                }
            };
            self.reporter.refused(self.entry().object(name).refused(reason));
        }
        Denied(resource)
    }
}

/// A change under way. It is audited even if its client disconnects before the outcome is known.
pub(crate) struct Change {
    reporter: Arc<Reporter>,
    entry: AuditEntry,
    result: Option<Result<(), ResponseError>>,
}

impl Change {
    pub(crate) fn end(mut self, error: Option<ResponseError>) {
        self.result = Some(error.map_or(Ok(()), Err));
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        use ResponseError::{
            CoordinatorNotAvailable, KafkaStorageError, NotCoordinator, NotLeaderOrFollower, RequestTimedOut,
        };
        let entry = std::mem::take(&mut self.entry);
        self.reporter.audit(match self.result {
            Some(Ok(())) => entry,
            Some(Err(
                error @ (RequestTimedOut
                | CoordinatorNotAvailable
                | NotCoordinator
                | NotLeaderOrFollower
                | KafkaStorageError),
            )) => entry.unknown(format!("{error:?}")),
            Some(Err(error)) => entry.failed(format!("{error:?}")),
            None => entry.unknown("disconnected"),
        });
    }
}
