//! Users: their roles, passwords and client certificates.

use auth::limits::{GRANTS_MAX, USER_CERTIFICATES_MAX, USERS_MAX};
use auth::scram::ScramRecord;
use auth::{Grant, Identity};
use base::{ErrorCode, Wall};
use minicbor::{Decode, Encode};

use super::Access;
use crate::apply::{Context, Refusal, invalid, refuse};

/// A user of the API and of Kafka.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct UserRecord {
    #[n(0)]
    pub name: String,
    /// The index of the entry that created it.
    #[n(1)]
    pub id: u64,
    #[n(2)]
    pub grants: Vec<Grant>,
    #[n(3)]
    pub password: ScramRecord,
    /// The SHA-256 of each, and when it expires.
    #[n(4)]
    pub certificates: Vec<([u8; 32], Wall)>,
    #[n(5)]
    pub created: Wall,
}

/// A change to one user.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum UserChange {
    #[n(0)]
    Grant(#[n(0)] Grant),
    #[n(1)]
    Revoke(#[n(0)] Grant),
    /// Also ends the user's invitation and logins, except for the given one.
    #[n(2)]
    SetPassword(#[n(0)] ScramRecord, #[n(1)] Option<auth::TokenHash>),
    #[n(3)]
    AddCertificate(#[n(0)] [u8; 32], #[n(1)] Wall),
    /// `None`: all of them.
    #[n(4)]
    RemoveCertificates(#[n(0)] Option<[u8; 32]>),
    /// Ends the user's invitation and logins.
    #[n(5)]
    LogOut,
}

impl UserRecord {
    /// Of somebody who has shown this user's password.
    #[must_use]
    pub fn identity(&self) -> Identity {
        Identity::User { name: self.name.clone(), id: self.id }
    }

    pub(super) fn has_certificate(&self, fingerprint: &[u8; 32], now: Wall) -> bool {
        self.certificates.iter().any(|(known, expires)| known == fingerprint && now < *expires)
    }
}

impl Access {
    /// # Errors
    /// There is no such user.
    pub fn user(&self, name: &str) -> Result<&UserRecord, (ErrorCode, String)> {
        self.users.get(name).ok_or_else(|| (ErrorCode::NotFound, format!("there is no user {name:?}")))
    }

    pub(crate) fn create_user(
        &mut self,
        context: Context,
        name: &str,
        grants: &[Grant],
        password: &ScramRecord,
    ) -> Result<(), Refusal> {
        auth::check_name(name).map_err(invalid)?;
        if self.users.contains_key(name) {
            return refuse(ErrorCode::AlreadyExists, format!("the user {name} already exists"));
        }
        within(self.users.len() + 1, USERS_MAX, "users")?;
        within(grants.len(), GRANTS_MAX, "roles")?;
        let user = UserRecord {
            name: name.to_owned(),
            id: context.index,
            grants: grants.to_vec(),
            password: password.clone(),
            certificates: Vec::new(),
            created: context.now,
        };
        self.users.insert(user.name.clone(), user);
        Ok(())
    }

    pub(crate) fn change_user(&mut self, now: Wall, name: &str, change: &UserChange) -> Result<(), Refusal> {
        let mut user = self.user(name)?.clone();
        match change {
            UserChange::Grant(grant) if user.grants.contains(grant) => {}
            UserChange::Grant(grant) => {
                user.grants.push(grant.clone());
                within(user.grants.len(), GRANTS_MAX, "roles")?;
            }
            UserChange::Revoke(grant) if !user.grants.contains(grant) => {
                return refuse(ErrorCode::NotFound, format!("{name} does not have the role {grant}"));
            }
            UserChange::Revoke(grant) => user.grants.retain(|held| held != grant),
            UserChange::SetPassword(password, kept) => {
                user.password = password.clone();
                self.remove_tokens(|hash, token| token.holder.user() == Some(name) && Some(*hash) != *kept);
            }
            UserChange::AddCertificate(fingerprint, expires) => {
                user.certificates.retain(|(_, expires)| now < *expires);
                user.certificates.push((*fingerprint, *expires));
                within(user.certificates.len(), USER_CERTIFICATES_MAX, "certificates of one user")?;
            }
            UserChange::RemoveCertificates(which) => {
                user.certificates.retain(|(known, _)| which.is_some_and(|which| which != *known));
            }
            UserChange::LogOut => self.log_out(name),
        }
        self.users.insert(user.name.clone(), user);
        Ok(())
    }

    pub(crate) fn delete_user(&mut self, name: &str) -> Result<(), Refusal> {
        self.user(name)?;
        self.users.remove(name);
        self.log_out(name);
        Ok(())
    }

    fn log_out(&mut self, name: &str) {
        self.remove_tokens(|_, token| token.holder.user() == Some(name));
    }
}

pub(super) fn within(count: usize, max: usize, what: &str) -> Result<(), Refusal> {
    if count > max {
        return refuse(ErrorCode::TooLarge, format!("there can be at most {max} {what}: remove some first"));
    }
    Ok(())
}
