//! API tokens, logins and invitations. Each is stored under the hash of its secret.

use auth::limits::{API_TOKENS_MAX, GRANTS_MAX, TOKENS_MAX, USER_LOGINS_MAX};
use auth::{Grant, TokenHash};
use base::{ErrorCode, Wall};
use minicbor::{Decode, Encode};

use super::Access;
use super::users::within;
use crate::apply::{Refusal, invalid, refuse};

/// A token, without its secret.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct AccessToken {
    #[n(0)]
    pub holder: TokenHolder,
    #[n(1)]
    pub created: Wall,
    #[n(2)]
    pub expires: Wall,
}

/// Whom a token stands for.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum TokenHolder {
    /// An API token, with roles of its own. It stays listed after it has expired.
    #[n(0)]
    Service {
        #[n(0)]
        name: String,
        #[n(1)]
        grants: Vec<Grant>,
        #[n(2)]
        created_by: String,
    },
    /// The login of this user.
    #[n(1)]
    User(#[n(0)] String),
    /// It can only be exchanged, once, for a login of this user.
    #[n(2)]
    Invitation(#[n(0)] String),
    /// A login through the identity provider.
    #[n(3)]
    External {
        /// `sso:NAME`.
        #[n(0)]
        name: String,
        #[n(1)]
        groups: Vec<String>,
    },
}

impl TokenHolder {
    /// The person, unless it is an API token.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        match self {
            TokenHolder::Service { .. } => None,
            TokenHolder::User(name) | TokenHolder::Invitation(name) | TokenHolder::External { name, .. } => Some(name),
        }
    }

    #[must_use]
    pub fn is_invitation(&self) -> bool {
        matches!(self, TokenHolder::Invitation(_))
    }
}

impl Access {
    /// The hash and the roles of the API token of that name.
    #[must_use]
    pub fn api_token(&self, wanted: &str) -> Option<(TokenHash, &[Grant])> {
        self.tokens.iter().find_map(|(hash, token)| match &token.holder {
            TokenHolder::Service { name, grants, .. } if name == wanted => Some((*hash, grants.as_slice())),
            _ => None,
        })
    }

    /// The user whom an invitation is for.
    ///
    /// # Errors
    /// It is not valid.
    pub fn invited(&self, invitation: &TokenHash, now: Wall) -> Result<&str, (ErrorCode, String)> {
        match self.tokens.get(invitation) {
            Some(AccessToken { holder: TokenHolder::Invitation(user), expires, .. }) if now < *expires => Ok(user),
            _ => {
                let message = "the invitation is unknown, has expired or has already been used: ask for a new one";
                Err((ErrorCode::Unauthenticated, message.into()))
            }
        }
    }

    pub(super) fn create_token(
        &mut self,
        now: Wall,
        hash: TokenHash,
        holder: &TokenHolder,
        expires: Wall,
    ) -> Result<(), Refusal> {
        match holder {
            TokenHolder::Service { name, grants, .. } => self.check_api_token(name, grants)?,
            TokenHolder::User(name) | TokenHolder::Invitation(name) => drop(self.user(name)?),
            TokenHolder::External { .. } => {}
        }
        let obsolete = |token: &AccessToken| token.holder.user().is_some() && token.expires <= now;
        within(self.tokens.values().filter(|token| !obsolete(token)).count() + 1, TOKENS_MAX, "logins and tokens")?;
        self.remove_tokens(|_, token| obsolete(token));
        self.insert_token(hash, AccessToken { holder: holder.clone(), created: now, expires });
        Ok(())
    }

    fn check_api_token(&self, name: &str, grants: &[Grant]) -> Result<(), Refusal> {
        auth::check_name(name).map_err(invalid)?;
        if self.api_token(name).is_some() {
            let message = format!("the API token {name} already exists: revoke it, or choose another name");
            return refuse(ErrorCode::AlreadyExists, message);
        }
        within(grants.len(), GRANTS_MAX, "roles")?;
        let existing = self.tokens.values().filter(|token| token.holder.user().is_none()).count();
        within(existing + 1, API_TOKENS_MAX, "API tokens")
    }

    /// A person has one invitation and a bounded number of logins: the oldest makes room.
    fn insert_token(&mut self, hash: TokenHash, token: AccessToken) {
        if let Some(user) = token.holder.user() {
            let invitation = token.holder.is_invitation();
            let alike = |other: &TokenHolder| other.user() == Some(user) && other.is_invitation() == invitation;
            let earlier = self.tokens.iter().filter(|(_, other)| alike(&other.holder));
            let earlier: Vec<_> = earlier.map(|(hash, other)| (other.created, *hash)).collect();
            if let Some((_, oldest)) = earlier.iter().min().filter(|_| invitation || earlier.len() >= USER_LOGINS_MAX) {
                self.tokens.remove(oldest);
            }
        }
        self.tokens.insert(hash, token);
    }

    pub(super) fn redeem(
        &mut self,
        now: Wall,
        invitation: &TokenHash,
        login: TokenHash,
        expires: Wall,
    ) -> Result<(), Refusal> {
        let holder = TokenHolder::User(self.invited(invitation, now)?.to_owned());
        self.tokens.remove(invitation);
        self.insert_token(login, AccessToken { holder, created: now, expires });
        Ok(())
    }

    pub(crate) fn remove_tokens(&mut self, unwanted: impl Fn(&TokenHash, &AccessToken) -> bool) {
        for (hash, _) in self.tokens.clone().iter().filter(|(hash, token)| unwanted(hash, token)) {
            self.tokens.remove(hash);
        }
    }
}
