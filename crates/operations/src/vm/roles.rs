//! The roles with which a VM uses its cluster.

use auth::Grant;
use rpc::OpError;

use crate::common::not_valid;

/// Lets a VM connect, with only the rights that ACLs give it.
const NONE: &str = "none";

/// Reads the values of `--role`. An empty list keeps the VM out.
pub(super) fn parse(values: &[String]) -> Result<Option<Vec<Grant>>, OpError> {
    match values {
        [] => Ok(None),
        [only] if only == NONE => Ok(Some(Vec::new())),
        _ if values.iter().any(|value| value == NONE) => Err(not_valid("role", "`none` must stand alone")),
        _ => {
            let grants: Result<_, _> = values.iter().map(|value| value.parse::<Grant>()).collect();
            grants.map(Some).map_err(|reason| not_valid("role", reason))
        }
    }
}

/// The reverse of [`parse`].
pub(super) fn texts(roles: Option<&[Grant]>) -> Vec<String> {
    match roles {
        Some([]) => vec![NONE.to_owned()],
        roles => roles.into_iter().flatten().map(ToString::to_string).collect(),
    }
}
