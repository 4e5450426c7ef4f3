//! The roles with which a VM uses its cluster.

use auth::Grant;
use compute::VmSpec;
use rpc::{Call, OpError};

use crate::Ports;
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

/// A caller who decides what runs in a VM can use its roles, and so must already have them.
pub(crate) fn require_all(call: &Call<Ports>, spec: &VmSpec) -> Result<(), OpError> {
    if let Some((_, manager)) = spec.manager() {
        rpc::require(&call.principal, rpc::Role::Operator, manager)?;
    }
    for grant in spec.roles().unwrap_or_default() {
        rpc::require(&call.principal, grant.role, &grant.prefix).map_err(|error| {
            error.hint(format!("to create, change or enter a VM with the role {grant}, you need that role yourself"))
        })?;
    }
    Ok(())
}
