//! Which requests to the cluster are changes for the audit trail, and what they are about.
//!
//! Records, transactions and the life of a group's members are traffic, not changes.

use coordinator::GroupsRequest;
use coordinator::share::ShareCall;
use metadata::{Command, Metadata, QuotaName};

/// The objects of a command. `None` for what muster does by itself on behalf of any client.
pub(crate) fn of_command(metadata: &Metadata, command: &Command) -> Option<Vec<String>> {
    Some(match command {
        Command::CreateCoordinators { .. } | Command::CreateOffsetsTopic => return None,
        Command::CreateTopic { name, .. }
        | Command::CreateAssignedTopic { name, .. }
        | Command::GrowTopic { name, .. }
        | Command::GrowAssignedTopic { name, .. }
        | Command::ConfigureTopic { name, .. }
        | Command::DeleteTopic { name }
        | Command::ConfigureGroup { group: name, .. }
        | Command::SetScramCredentials { user: name, .. } => vec![name.clone()],
        Command::Reassign { group, .. } => {
            metadata.partitions.get(group).map(|it| it.topic.clone()).into_iter().collect()
        }
        Command::ConfigureBroker { node, .. } => node.iter().map(|node| format!("node {node}")).collect(),
        Command::ConfigureCluster { changes } => changes.iter().map(|(key, _)| key.clone()).collect(),
        Command::CreateAcls { acls } | Command::DeleteAcls { acls } => acls.iter().map(ToString::to_string).collect(),
        Command::SetQuotas { entity, .. } => {
            let part = |(kind, name): (&str, &QuotaName)| match name {
                QuotaName::Named(name) => Some(format!("{kind} {name}")),
                QuotaName::Default => Some(format!("default {kind}")),
                QuotaName::Absent => None,
            };
            [("user", &entity.user), ("client-id", &entity.client_id)].into_iter().filter_map(part).collect()
        }
        _ => Vec::new(),
    })
}

/// Whether it changes a group from outside: deletes it or its offsets, or removes members.
pub(crate) fn administers_group(request: &GroupsRequest) -> bool {
    if let GroupsRequest::Share(request) = request {
        return matches!(request.call, ShareCall::Reset(_) | ShareCall::DeleteOffsets(_));
    }

    match request {
        GroupsRequest::Delete { .. } | GroupsRequest::DeleteOffsets { .. } => true,
        GroupsRequest::Leave { members, .. } => members.iter().any(|it| it.member.is_empty()),
        _ => false,
    }
}
