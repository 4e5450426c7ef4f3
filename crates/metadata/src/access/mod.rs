//! Who may log in, and with which roles.

mod owners;
mod rights;
mod tokens;
mod users;

use auth::scram::ScramRecord;
use auth::{AccessMode, Grant, TokenHash};
use base::Wall;
use imbl::OrdMap;
use minicbor::{Decode, Encode};

use crate::apply::{Applied, Context};
use crate::{CommandResult, Metadata};

pub use owners::VmOwners;
pub use tokens::{AccessToken, TokenHolder};
pub use users::{UserChange, UserRecord};

/// The state of access control.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Access {
    pub mode: AccessMode,
    /// Random, from when logins were first enabled. The salts shown for unknown users are derived from it.
    pub decoy_seed: Option<TokenHash>,
    pub users: OrdMap<String, UserRecord>,
    pub tokens: OrdMap<TokenHash, AccessToken>,
}

/// A change to it.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum AccessChange {
    #[n(0)]
    SetMode {
        #[n(0)]
        mode: AccessMode,
        /// Ignored if there is one already.
        #[n(1)]
        decoy_seed: TokenHash,
        /// An administrator to create in the same step.
        #[n(2)]
        admin: Option<(String, ScramRecord)>,
    },
    #[n(1)]
    CreateUser {
        #[n(0)]
        name: String,
        #[n(1)]
        grants: Vec<Grant>,
        #[n(2)]
        password: ScramRecord,
    },
    #[n(2)]
    ChangeUser {
        #[n(0)]
        name: String,
        #[n(1)]
        change: UserChange,
    },
    /// Also ends the user's logins and invitation.
    #[n(3)]
    DeleteUser {
        #[n(0)]
        name: String,
    },
    #[n(4)]
    CreateToken {
        #[n(0)]
        hash: TokenHash,
        #[n(1)]
        holder: TokenHolder,
        #[n(2)]
        expires: Wall,
    },
    #[n(5)]
    RevokeToken {
        #[n(0)]
        hash: TokenHash,
    },
    /// Exchanges an invitation for a login.
    #[n(6)]
    Redeem {
        #[n(0)]
        invitation: TokenHash,
        #[n(1)]
        login: TokenHash,
        #[n(2)]
        expires: Wall,
    },
}

impl Metadata {
    pub(crate) fn change_access(&mut self, context: Context, change: &AccessChange) -> Applied {
        let enables = matches!(change, AccessChange::SetMode { mode, .. } if *mode != AccessMode::Off);
        if enables {
            self.check_audit_name()?;
        }
        let access = &mut self.access;
        match change {
            AccessChange::SetMode { mode, decoy_seed, admin } => {
                if let Some((name, password)) = admin {
                    access.create_user(context, name, &[Grant::everywhere(auth::Role::Admin)], password)?;
                }
                access.mode = *mode;
                access.decoy_seed.get_or_insert(*decoy_seed);
            }
            AccessChange::CreateUser { name, grants, password } => {
                access.create_user(context, name, grants, password)?
            }
            AccessChange::ChangeUser { name, change } => access.change_user(context.now, name, change)?,
            AccessChange::DeleteUser { name } => {
                access.delete_user(name)?;
                self.acls.remove_user(name);
            }
            AccessChange::CreateToken { hash, holder, expires } => {
                access.create_token(context.now, *hash, holder, *expires)?;
            }
            AccessChange::RevokeToken { hash } => _ = access.tokens.remove(hash),
            AccessChange::Redeem { invitation, login, expires } => {
                access.redeem(context.now, invitation, *login, *expires)?;
            }
        }
        if enables {
            self.ensure_audit_started(context);
        }
        Ok(CommandResult::Done)
    }
}
