//! From what a caller has proved to what they may do now.

use auth::{AccessMode, CertificateProof, Grant, Identity, Principal, Role};
use base::Wall;

use super::{TokenHolder, UserRecord};
use crate::Metadata;

impl Metadata {
    /// The current rights of an identity; `None` if it has expired or was deleted.
    ///
    /// Until logins are enforced, [`Identity::Anonymous`] may do everything. Each listener decides whom it admits as that.
    #[must_use]
    pub fn principal(&self, identity: &Identity, now: Wall) -> Option<Principal> {
        let access = &self.access;
        let of_user = |user: &UserRecord| (user.name.clone(), user.grants.clone());
        let unrestricted = |name: &str| (name.to_owned(), vec![Grant::everywhere(Role::Admin)]);
        let (name, grants) = match identity {
            Identity::Local => unrestricted(Principal::LOCAL),
            Identity::Anonymous if access.mode == AccessMode::Enforced => return None,
            Identity::Anonymous => unrestricted(Principal::ANONYMOUS),
            Identity::User { name, id } => of_user(access.users.get(name).filter(|user| user.id == *id)?),
            Identity::Certificate { user, fingerprint } => {
                of_user(access.users.get(user).filter(|user| user.has_certificate(fingerprint, now))?)
            }
            Identity::ExternalCertificate { user, id, expires } => {
                of_user(access.users.get(user).filter(|user| user.id == *id && now < *expires)?)
            }
            Identity::Token(hash) => match &access.tokens.get(hash).filter(|token| now < token.expires)?.holder {
                TokenHolder::Service { name, grants, .. } => (format!("token:{name}"), grants.clone()),
                TokenHolder::User(name) => of_user(access.users.get(name)?),
                TokenHolder::Invitation(_) => return None,
                TokenHolder::External { name, groups } => (name.clone(), self.grants_of_groups(groups)?),
            },
            Identity::Guest(start) => {
                let vm = self.vm_of_guest(*start).ok()?;
                (vm.principal_name(), vm.guest_roles()?)
            }
            Identity::External { expires, .. } if *expires <= now => return None,
            Identity::External { issuer, .. } if *issuer != self.sso.as_ref()?.settings.provider.issuer => return None,
            Identity::External { name, groups, .. } => (name.clone(), self.grants_of_groups(groups)?),
        };
        Some(Principal { name, identity: identity.clone(), grants })
    }

    /// `None` without an identity provider, or without a role.
    fn grants_of_groups(&self, groups: &[String]) -> Option<Vec<Grant>> {
        self.sso.as_ref()?.grants(groups)
    }

    /// The user whom a client certificate logs in, if there is one.
    #[must_use]
    pub fn certificate_identity(&self, certificate: &CertificateProof, now: Wall) -> Option<Identity> {
        match certificate {
            CertificateProof::Issued(fingerprint) => {
                let user = self.access.users.values().find(|user| user.has_certificate(fingerprint, now))?;
                Some(Identity::Certificate { user: user.name.clone(), fingerprint: *fingerprint })
            }
            CertificateProof::External { user, expires } => {
                let id = self.access.users.get(user).filter(|_| now < *expires)?.id;
                Some(Identity::ExternalCertificate { user: user.clone(), id, expires: *expires })
            }
        }
    }
}
