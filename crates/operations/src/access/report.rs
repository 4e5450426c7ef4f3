//! What only each node knows: its listeners that other hosts reach, and its clients without a login.

use std::collections::BTreeMap;

use auth::{AccessMode, Role};
use base::NodeId;
use engine::RequestError;
use futures::future::join_all;
use itertools::Itertools;
use metadata::{Metadata, TokenHolder};
use ports::{AccessReport, GetAccessReport, Ports, node_name};
use rpc::human::{self, count};
use rpc::{Call, Column};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access;
use crate::common::fan_out_deadline;

/// How many clients `status` names.
const CLIENTS_NAMED_MAX: usize = 8;

/// The reports of several nodes.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Survey {
    /// Listeners that anyone on the network can use without a login.
    pub open_listeners: Vec<String>,
    /// Clients without a login that are connected, or connected within the last minute.
    pub clients_without_login: Vec<ClientView>,
    /// Nodes that did not answer, each with the reason.
    pub unreachable: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct ClientView {
    node: String,
    /// `kafka`, `api` or `schema-registry`.
    interface: String,
    address: String,
    /// Its client id or user agent.
    client: String,
    /// Open connections; of the API, open streams.
    pub(super) connections: u32,
}

fn survey(metadata: &Metadata, answers: impl Iterator<Item = (NodeId, Result<AccessReport, RequestError>)>) -> Survey {
    let mut survey = Survey::default();
    for (node, answer) in answers {
        let node = node_name(metadata, node);
        match answer {
            Err(error) => survey.unreachable.push(error.message),
            Ok(_) if metadata.access.mode == AccessMode::Enforced => {}
            Ok(AccessReport { exposed, clients }) => {
                survey.open_listeners.extend(exposed.iter().map(|listener| format!("{listener} ({node})")));
                survey.clients_without_login.extend(clients.into_iter().map(|(client, connections)| ClientView {
                    node: node.clone(),
                    interface: client.interface,
                    address: client.address.to_string(),
                    client: client.name,
                    connections,
                }));
            }
        }
    }
    survey
}

pub(super) async fn survey_all(call: &Call<Ports>, metadata: &Metadata, applied: u64) -> Survey {
    let deadline = fan_out_deadline(call);
    let ask = |node: NodeId| call.context.hosts.call(node, deadline, GetAccessReport { applied });
    let answers = join_all(metadata.nodes.keys().copied().map(ask)).await;
    survey(metadata, metadata.nodes.keys().copied().zip(answers))
}

/// What each start and `status` say while such listeners are open.
#[must_use]
pub fn open_listeners_warning(listeners: &[String]) -> Option<String> {
    (!listeners.is_empty()).then(|| {
        let listeners = crate::common::some_names(listeners);
        format!("anyone who can connect to {listeners} can read and write everything there; to require a login, run `muster access enable`")
    })
}

/// For `status`.
pub(crate) fn warnings(
    call: &Call<Ports>,
    metadata: &Metadata,
    reports: BTreeMap<NodeId, AccessReport>,
) -> Vec<String> {
    let mut warnings = expiring_tokens(call, metadata);
    if metadata.access.mode == AccessMode::Enforced || !call.principal.may_everywhere(Role::Viewer) {
        return warnings;
    }
    let survey = survey(metadata, reports.into_iter().map(|(node, report)| (node, Ok(report))));
    warnings.extend(open_listeners_warning(&survey.open_listeners));
    if metadata.access.mode == AccessMode::Trial {
        warnings.push(trial_warning(&survey.clients_without_login));
    }
    warnings
}

fn trial_warning(clients: &[ClientView]) -> String {
    let names = clients.iter().map(|it| format!("{:?} at {} ({})", it.client, it.address, it.interface));
    let mut names: Vec<_> = names.sorted().dedup().collect();
    if names.is_empty() {
        return "logins are on trial, and no client is without one: require them with `muster access enable`".into();
    }
    let total = count(names.len(), "client");
    names.truncate(CLIENTS_NAMED_MAX);
    format!("logins are on trial, with {total} still without one: {}; see `muster access status`", names.join(", "))
}

const COLUMNS: &[Column] = &[
    Column::plain("CLIENT", "/client"),
    Column::plain("ADDRESS", "/address"),
    Column::plain("INTERFACE", "/interface"),
    Column::plain("NODE", "/node"),
    Column::plain("CONNECTIONS", "/connections"),
];

/// Of an output with `mode` and a [`Survey`].
pub(super) fn text(mode: AccessMode, survey: &Survey) -> String {
    let (mode, clients) = match mode {
        AccessMode::Enforced => (
            "Logins are required.",
            "These clients had no login, and are refused from now on (`--trial` admits them again):",
        ),
        AccessMode::Trial => (
            "Logins are on trial: they work, but are not required until `muster access enable`.",
            "These clients still have no login:",
        ),
        AccessMode::Off => {
            ("Logins are off. Switch them on with `muster access enable`.", "These clients will need a login:")
        }
    };
    let mut text = mode.to_owned();
    for listener in &survey.open_listeners {
        text += &format!("\nOpen to anyone: {}", human::one_line(listener));
    }
    for reason in &survey.unreachable {
        text += &format!("\nNot confirmed: {}", human::one_line(reason));
    }
    if !survey.clients_without_login.is_empty() {
        text += &format!("\n\n{clients}\n\n{}", human::table_of(COLUMNS, &survey.clients_without_login));
    }
    text
}

/// A warning for each of the caller's tokens that expires soon, unless it was meant to be short-lived.
pub(crate) fn expiring_tokens(call: &Call<Ports>, metadata: &Metadata) -> Vec<String> {
    let (now, ahead) = (call.clock.now().wall, auth::limits::API_TOKEN_WARNING);
    let soon = metadata
        .access
        .tokens
        .values()
        .filter(|it| (now..now.plus(ahead)).contains(&it.expires) && it.created.plus(ahead) < now);
    let warnings = soon.filter_map(|token| match &token.holder {
        TokenHolder::Service { name, .. } if call.principal.may(Role::Admin, name) => {
            let time = access::expiry::text(token.expires);
            Some(format!("the API token {name} expires at {time}: replace it with `muster api-token create`"))
        }
        _ => None,
    });
    warnings.collect()
}
