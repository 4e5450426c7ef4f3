//! Authorization: whether a caller's roles allow a call.

use auth::{Grant, Principal, Role};
use base::ErrorCode;
use serde_json::Value;

use crate::{Authenticator, OpError, Spec};

/// For which names the caller needs an operation's role.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Guard {
    /// For everything. The default, so that an operation that says nothing is closed to roles with a prefix.
    Everything,
    /// For the names in these input fields. A field that is left out stands for everything.
    Names(&'static [&'static str]),
    /// For any name. The handler filters what it returns, or calls [`require`].
    Handler,
    /// For none: a login is enough.
    Login,
    /// Not even a login is needed. The caller is [`Principal::nobody`]. If the output has a field `user`, the call has
    /// logged that user in, and is audited as theirs.
    Public,
}

/// Demands `role` for `name`; for everything if that is empty.
///
/// # Errors
/// `permission_denied`, with the role that is missing.
pub fn require(principal: &Principal, role: Role, name: &str) -> Result<(), OpError> {
    principal.require(role, name).map_err(denied)
}

/// Demands that a caller still has a login, and every role with which the call was admitted.
///
/// # Errors
/// `unauthenticated` or `permission_denied`.
pub fn require_still(admitted: &Principal, now: Option<&Principal>) -> Result<(), OpError> {
    let Some(now) = now else {
        return Err(OpError::new(ErrorCode::Unauthenticated, "this call no longer has a valid login")
            .hint("log in with `muster login`, or ask for new credentials"));
    };
    admitted.grants.iter().find(|grant| !now.may(grant.role, &grant.prefix)).map_or(Ok(()), |grant| {
        let message = format!("{} has lost the role {grant}", now.name);
        Err(OpError::new(ErrorCode::PermissionDenied, message).hint("retry if another role allows this"))
    })
}

pub(crate) fn check(
    principal: &Principal,
    spec: &Spec,
    input: &Value,
    owners: &dyn Authenticator,
) -> Result<(), OpError> {
    let role = spec.permission.role();
    match spec.guard {
        Guard::Everything => require(principal, role, ""),
        Guard::Names(fields) => fields.iter().try_for_each(|field| {
            let name = input[field].as_str().unwrap_or_default();
            let is_vm = spec.route.path.strip_prefix("/v1/vms/{").is_some_and(|rest| rest.starts_with(field));
            require(principal, role, if is_vm { owners.owner_of_vm(name) } else { name })
        }),
        Guard::Handler if !principal.may_somewhere(role) => Err(denied(principal.lacks(role.as_str()))),
        Guard::Handler | Guard::Login | Guard::Public => Ok(()),
    }
}

/// Drops the suggestion for a mistyped name if it would reveal an object that the caller cannot see.
pub(crate) fn redact(grants: &[Grant], mut error: OpError) -> OpError {
    let suggested = error.hint.as_deref().and_then(|hint| hint.strip_prefix("did you mean `"));
    let hidden = |name| !grants.iter().any(|grant| grant.allows(Role::Viewer, name));
    if error.code == ErrorCode::NotFound && suggested.is_some_and(hidden) {
        error.hint = None;
    }
    error
}

fn denied(reason: impl ToString) -> OpError {
    OpError::new(ErrorCode::PermissionDenied, reason.to_string()).hint("ask an administrator for that role")
}

/// As much of unchecked input as the audit trail repeats.
pub(crate) fn excerpt(text: &str) -> String {
    text.chars().take(256).collect()
}
