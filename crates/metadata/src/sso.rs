//! Single sign-on: the identity provider, and the roles of its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::limits::SSO_GRANTS_MAX;
use auth::sso::{Provider, Subject};
use auth::{Grant, Sealed};
use base::{ErrorCode, Millis};
use minicbor::{Decode, Encode};

use crate::access::TokenHolder;
use crate::apply::{Applied, Refusal, not_found, refuse};
use crate::{CommandResult, Metadata};

/// Begins every name from the issuer. Names of local users have no colon.
pub const SSO_PREFIX: &str = "sso:";

/// What `muster sso configure` sets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct SsoSettings {
    #[n(0)]
    pub provider: Provider,
    #[n(1)]
    pub client_secret: Option<Sealed>,
    /// How long a login lasts.
    #[n(2)]
    pub session: Millis,
}

/// The state of single sign-on.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct Sso {
    #[n(0)]
    pub settings: SsoSettings,
    /// By group. No set is empty.
    #[n(1)]
    pub roles: BTreeMap<String, BTreeSet<Grant>>,
}

/// A change to it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum SsoChange {
    /// Refused for another issuer, whose groups must not inherit the roles.
    #[n(0)]
    Configure(#[n(0)] Box<SsoSettings>),
    /// Also removes the roles and ends all logins.
    #[n(1)]
    Disable,
    #[n(2)]
    Grant(#[n(0)] String, #[n(1)] Grant),
    #[n(3)]
    Revoke(#[n(0)] String, #[n(1)] Grant),
    /// Ends the logins of `sso:NAME`.
    #[n(4)]
    LogOut(#[n(0)] String),
}

impl Sso {
    /// The roles of these groups together. `None` without any: then not even an ACL for all users applies.
    #[must_use]
    pub fn grants(&self, groups: &[String]) -> Option<Vec<Grant>> {
        let all: BTreeSet<_> = groups.iter().filter_map(|group| self.roles.get(group)).flatten().collect();
        (!all.is_empty()).then(|| all.into_iter().cloned().collect())
    }

    /// The subject under its name in this cluster, with only those groups that have a role.
    ///
    /// # Errors
    /// None of them has.
    pub fn admit(&self, subject: &Subject) -> Result<Subject, Refusal> {
        let name = format!("{SSO_PREFIX}{}", subject.name);
        let groups: BTreeSet<_> = subject.groups.iter().filter(|group| self.roles.contains_key(*group)).collect();
        if !groups.is_empty() {
            return Ok(Subject { name, groups: groups.into_iter().cloned().collect(), expires: subject.expires });
        }
        let (claim, some) = (&self.settings.provider.groups_claim, &subject.groups[..subject.groups.len().min(10)]);
        refuse(
            ErrorCode::PermissionDenied,
            format!("{name} is in no group that has a role: the claim `{claim}` lists {some:?}"),
        )
    }
}

impl Metadata {
    /// # Errors
    /// Single sign-on is not set up.
    pub fn require_sso(&self) -> Result<&Arc<Sso>, &'static str> {
        self.sso.as_ref().ok_or("single sign-on is not set up: an administrator does that with `muster sso configure`")
    }

    pub(crate) fn change_sso(&mut self, change: &SsoChange) -> Applied {
        let mut sso = match (self.require_sso(), change) {
            (Ok(sso), _) => Sso::clone(sso),
            (_, SsoChange::Configure(_) | SsoChange::Disable) => Sso::default(),
            (Err(reason), _) => return refuse(ErrorCode::FailedPrecondition, reason),
        };
        match change {
            SsoChange::Configure(settings) => {
                let issuer = &sso.settings.provider.issuer;
                if self.sso.is_some() && *issuer != settings.provider.issuer {
                    let message = format!("the issuer is {issuer}: to use another, run `muster sso disable` first");
                    return refuse(ErrorCode::FailedPrecondition, message);
                }
                sso.settings.clone_from(settings);
            }
            SsoChange::Disable => {
                self.access.remove_tokens(|_, token| matches!(token.holder, TokenHolder::External { .. }));
            }
            SsoChange::Grant(group, grant) => {
                sso.roles.entry(group.clone()).or_default().insert(grant.clone());
                if sso.roles.values().flatten().count() > SSO_GRANTS_MAX {
                    let message = format!("groups can have at most {SSO_GRANTS_MAX} roles in all");
                    return refuse(ErrorCode::TooLarge, message);
                }
            }
            SsoChange::Revoke(group, grant) => {
                if !sso.roles.get_mut(group).is_some_and(|grants| grants.remove(grant)) {
                    return refuse(ErrorCode::NotFound, format!("the group {group:?} does not have the role {grant}"));
                }
                sso.roles.retain(|_, grants| !grants.is_empty());
            }
            SsoChange::LogOut(name) => {
                let before = self.access.tokens.len();
                self.access.remove_tokens(|_, token| token.holder.user() == Some(name));
                if self.access.tokens.len() == before {
                    return Err(not_found(format!("{name:?} is not logged in: `muster sso show` lists who is")));
                }
            }
        }
        self.sso = (*change != SsoChange::Disable).then(|| Arc::new(sso));
        Ok(CommandResult::Done)
    }
}
