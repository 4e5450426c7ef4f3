//! Makes passwords, and decides who may set a user's credentials.

use auth::Role;
use auth::limits::{PASSWORD_BYTES_MAX, PASSWORD_BYTES_MIN};
use auth::scram::ScramRecord;
use metadata::Metadata;
use ports::Ports;
use rpc::{Call, OpError, require};

use crate::access;
use crate::common::random;

/// Whoever sets a user's credentials can act as that user. So they must administer the name, and all that the user may do.
/// The user need not exist yet.
pub(crate) fn require_manager(call: &Call<Ports>, metadata: &Metadata, name: &str) -> Result<(), OpError> {
    require(&call.principal, Role::Admin, name)?;
    require_acl_manager(call, metadata, name)?;
    metadata.access.users.get(name).map_or(Ok(()), |user| access::require_admin_of(call, &user.grants))
}

/// The record of the given password, or of a generated one, which is then returned too.
pub(crate) fn new_password(call: &Call<Ports>, given: Option<&str>) -> Result<(ScramRecord, Option<String>), OpError> {
    let salt = random::<32>(call)?;
    let Some(password) = given.map(|given| given.trim_end_matches(['\r', '\n'])) else {
        let password = data_encoding::BASE32_NOPAD.encode(&random::<32>(call)?[..15]).to_lowercase();
        return Ok((ScramRecord::new(&password, &salt), Some(password)));
    };
    if !(PASSWORD_BYTES_MIN..=PASSWORD_BYTES_MAX).contains(&password.len()) || password.contains(char::is_control) {
        let problem = format!("must be one line of {PASSWORD_BYTES_MIN} to {PASSWORD_BYTES_MAX} bytes");
        return Err(OpError::field("password", problem));
    }
    Ok((ScramRecord::new(password, &salt), None))
}

/// Only admins of everything manage ACLs, so only they may hand out credentials for a name that has some.
pub(crate) fn require_acl_manager(call: &Call<Ports>, metadata: &Metadata, name: &str) -> Result<(), OpError> {
    if metadata.acls.of_user(name).next().is_none() {
        return Ok(());
    }
    let hint = format!("{name} has ACLs, so only an admin of everything can manage it");
    rpc::require(&call.principal, auth::Role::Admin, "").map_err(|error| error.hint(hint))
}
