//! `acl.remove`: deletes ACLs.

use metadata::Command;
use ports::Ports;
use rpc::human::count;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};

use super::{AclList, Rules};
use crate::common::{command, latest};

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("acl.remove", "Remove ACLs", (Method::Post, "/v1/acls/remove"), run)
        .docs("Takes the arguments with which the ACLs were added. If one of them does not exist, none is removed.")
        .examples(&[Example {
            command: "muster acl remove billing --operation read --topic orders",
            says: "its consumers are refused from now on",
        }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(super::RULE_FIELDS)
        .positional(&["user"])
        .aliases(&["rm", "delete"])
        .text(|output: AclList| format!("removed {}", count(output.acls.len(), "ACL")))
}

async fn run(call: Call<Ports>, rules: Rules) -> Result<AclList, OpError> {
    let (acls, metadata) = (rules.acls()?, latest(&call).await?);
    if let Some(missing) = acls.iter().find(|acl| !metadata.acls.of_user(&acl.user).any(|known| known == *acl)) {
        let error = OpError::not_found(format!("there is no ACL `{missing}`"));
        return Err(error.hint("see all ACLs with `muster acl list`"));
    }
    command(&call, Command::DeleteAcls { acls: acls.clone() }).await?;
    Ok(AclList { acls })
}
