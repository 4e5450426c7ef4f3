//! What only Kafka clients have of access control: ACLs, and passwords that are set one mechanism at a time.

use auth::Role;
use auth::acl::{Acl, AclOperation, Acls, Refusal, ResourceType, Subject};
use auth::limits::ACLS_MAX;
use auth::scram::{ScramCredential, ScramMechanism};
use base::ErrorCode;

use crate::apply::{Applied, Context, invalid, refuse};
use crate::{AUDIT_TOPIC, CommandResult, Metadata, UserChange, VmOwners};

/// What one Kafka client may do at one moment.
pub struct KafkaRights {
    /// `None`: it was admitted without a login, and may do what anybody could before there were logins.
    login: Option<(Subject, Acls, VmOwners)>,
    audit_started: bool,
}

impl KafkaRights {
    #[must_use]
    pub fn subject(&self) -> Option<&Subject> {
        self.login.as_ref().map(|(subject, ..)| subject)
    }

    #[must_use]
    pub fn is_super_user(&self) -> bool {
        self.subject().is_some_and(Subject::is_super_user)
    }

    /// See [`Acls::writes_somewhere`].
    #[must_use]
    pub fn writes_somewhere(&self) -> bool {
        self.login.as_ref().is_none_or(|(subject, acls, _)| acls.writes_somewhere(subject))
    }

    /// Whether it may do this to a resource.
    ///
    /// # Errors
    /// Why not.
    pub fn check(&self, operation: AclOperation, resource: ResourceType, name: &str) -> Result<(), Refusal> {
        if self.audit_started && (resource, name) == (ResourceType::Topic, AUDIT_TOPIC) && !self.is_super_user() {
            return Err(Refusal::AdminsOnly);
        }
        let Some((subject, acls, owners)) = &self.login else { return Ok(()) };
        let scope = match resource {
            ResourceType::Topic => owners.topic_right(Role::Viewer, name).1,
            ResourceType::Group | ResourceType::TransactionalId => name,
            ResourceType::Cluster => "",
        };
        acls.decide(subject, operation, (resource, name), scope)
    }
}

impl Metadata {
    /// The rights of a client that the listener has admitted.
    #[must_use]
    pub fn kafka_rights(&self, subject: Option<Subject>) -> KafkaRights {
        KafkaRights {
            login: subject.map(|subject| (subject, self.acls.clone(), self.vm_owners())),
            audit_started: self.audit_started,
        }
    }

    pub(crate) fn create_acls(&mut self, new: &[Acl]) -> Applied {
        new.iter().try_for_each(Acl::check).map_err(invalid)?;
        let mut acls = self.acls.clone();
        new.iter().for_each(|acl| acls.insert(acl));
        if acls.count() > ACLS_MAX {
            return refuse(ErrorCode::TooLarge, format!("there can be at most {ACLS_MAX} ACLs: use prefixes or roles"));
        }
        self.acls = acls;
        Ok(CommandResult::Done)
    }

    pub(crate) fn delete_acls(&mut self, acls: &[Acl]) -> Applied {
        acls.iter().for_each(|acl| self.acls.remove(acl));
        Ok(CommandResult::Done)
    }

    pub(crate) fn set_scram_credentials(
        &mut self,
        context: Context,
        name: &str,
        set: &[ScramCredential],
        remove: &[ScramMechanism],
    ) -> Applied {
        let user = self.access.users.get(name);
        let mut password = user.map(|user| user.password.clone()).unwrap_or_default();
        if let Some(missing) = remove.iter().find(|mechanism| password.get(**mechanism).is_none()) {
            return refuse(ErrorCode::NotFound, format!("{name} has no credential for {}", missing.name()));
        }
        remove.iter().for_each(|mechanism| password.remove(*mechanism));
        set.iter().for_each(|credential| password.set(credential.clone()));
        match user {
            Some(_) => self.access.change_user(context.now, name, &UserChange::SetPassword(password, None))?,
            None => self.access.create_user(context, name, &[], &password)?,
        }
        Ok(CommandResult::Done)
    }
}
