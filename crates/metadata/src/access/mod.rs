//! Who may log in, and with which roles.

mod rights;
mod tokens;
mod users;

use auth::scram::ScramRecord;
use auth::{AccessMode, Grant, TokenHash};
use base::{ErrorCode, Wall};
use imbl::OrdMap;
use minicbor::{Decode, Encode};

use crate::apply::{Context, refuse};
use crate::{CommandResult, Metadata};

pub use rights::topic_right;
pub use tokens::{AccessToken, TokenHolder};
pub use users::{UserChange, UserRecord};

/// Why a change is refused.
pub(crate) type Refusal = (ErrorCode, String);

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
    pub(crate) fn change_access(&mut self, context: Context, change: &AccessChange) -> CommandResult {
        let enables = matches!(change, AccessChange::SetMode { mode, .. } if *mode != AccessMode::Off);
        if enables && let Err(reason) = self.check_audit_name() {
            return refuse(ErrorCode::FailedPrecondition, reason);
        }
        let access = &mut self.access;
        let changed = match change {
            AccessChange::SetMode { mode, decoy_seed, admin } => access.set_mode(context, *mode, *decoy_seed, admin),
            AccessChange::CreateUser { name, grants, password } => access.create_user(context, name, grants, password),
            AccessChange::ChangeUser { name, change } => access.change_user(context.now, name, change),
            AccessChange::DeleteUser { name } => access.delete_user(name).map(|()| self.acls.remove_user(name)),
            AccessChange::CreateToken { hash, holder, expires } => {
                access.create_token(context.now, *hash, holder, *expires)
            }
            AccessChange::RevokeToken { hash } => {
                access.tokens.remove(hash);
                Ok(())
            }
            AccessChange::Redeem { invitation, login, expires } => {
                access.redeem(context.now, invitation, *login, *expires)
            }
        };
        if enables && changed.is_ok() {
            self.start_audit(context);
        }
        changed.map_or_else(|(code, message)| refuse(code, message), |()| CommandResult::Done)
    }
}

impl Access {
    fn set_mode(
        &mut self,
        context: Context,
        mode: AccessMode,
        decoy_seed: TokenHash,
        admin: &Option<(String, ScramRecord)>,
    ) -> Result<(), Refusal> {
        if let Some((name, password)) = admin {
            self.create_user(context, name, &[Grant::everywhere(auth::Role::Admin)], password)?;
        }
        self.mode = mode;
        self.decoy_seed.get_or_insert(decoy_seed);
        Ok(())
    }
}
