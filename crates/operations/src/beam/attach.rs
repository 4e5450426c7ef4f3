//! `beam.attach`: connects to an Erlang cluster and keeps watching it.

use base::{ErrorCode, Millis};
use beam::{Cookie, NodeName, Sample, Seed, Silent, Tls};
use metadata::limits::{ATTACHMENT_PEM_BYTES_MAX, SAMPLE_INTERVAL_DEFAULT};
use metadata::{BeamChange, BeamSettings, BeamTls, Command};
use ports::{BEAM_SECRET, Ports, ProbeCluster, failure, known_nodes, node_name};
use rpc::human::count;
use rpc::{Call, Example, Idempotency, Local, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::list::AttachmentView;
use super::{holder, text};
use crate::common::{command, latest};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// A name for the Erlang cluster: lower-case letters, digits and `-`.
    name: String,
    /// One of its nodes: NAME@HOST, or NAME@HOST:PORT without EPMD. The others are discovered. May be repeated.
    #[schemars(length(min = 1, max = beam::limits::NODES_MAX))]
    node: Vec<String>,
    /// The cookie, as in ~/.erlang.cookie or releases/COOKIE. It is stored encrypted.
    cookie: String,
    /// The port of EPMD on every host; 4369 by default.
    #[schemars(range(min = 1))]
    epmd_port: Option<u16>,
    /// The distribution port of every node, for clusters without EPMD.
    #[schemars(range(min = 1))]
    port: Option<u16>,
    /// Use TLS, and trust this certificate authority (PEM).
    tls_ca: Option<String>,
    /// The client certificate for TLS (PEM).
    tls_cert: Option<String>,
    /// The private key of that certificate (PEM). It is stored encrypted.
    tls_key: Option<String>,
    /// The name in the nodes' certificates, if it is not their host.
    #[schemars(length(max = 253))]
    tls_server_name: Option<String>,
    /// Muster's own node name, NAME@HOST, for clusters that use net_kernel:allow/1.
    own_name: Option<String>,
    /// Seconds between samples; 10 by default.
    #[schemars(range(min = 1, max = 3600))]
    interval_s: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    #[serde(flatten)]
    attachment: AttachmentView,
    /// The nodes that did not answer.
    silent: Vec<Silent>,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/beam/clusters");
    Operation::new("beam.attach", "Attach a running Erlang or Elixir cluster", route, run)
        .docs(
            "Muster joins as a hidden node, discovers the other nodes, and records samples and events from then on. \
             Nothing is installed on the nodes. At least one of them must answer.",
        )
        .examples(&[Example {
            command: "muster beam attach shop --node shop@10.0.0.5 --cookie-file releases/COOKIE",
            says: "that node and its peers",
        }])
        .changes_state(Permission::Operate, Idempotency::Keyed)
        .positional_names(&["name"])
        .audited(&["node"])
        .always_audited()
        .local(&[
            ("cookie", Local::Secret),
            ("tls_ca", Local::Text),
            ("tls_cert", Local::Text),
            ("tls_key", Local::Text),
        ])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    check(&input)?;
    let (name, holder) = (input.name.clone(), call.context.core.me());
    let exists = latest(&call).await?.attachments.contains_key(&name);
    let settings = seal(&call, input).await?;
    // If the name is taken, the command tells a repeated call from a conflict.
    let sample = if exists { Sample::default() } else { probe(&call, &name, &settings).await? };
    let change = BeamChange::Attach { settings: Box::new(settings), holder, nodes: known_nodes(&sample) };
    let attached = command(&call, Command::ChangeBeam { name: name.clone(), change }).await;
    let hint = format!("to change its settings, run `muster beam detach {name}` first; its history is kept");
    let (_, metadata) = attached.map_err(|error| error.hint_if(ErrorCode::AlreadyExists, hint))?;
    let attachment = AttachmentView::new(&call, &metadata, &name, holder::find(&call, &metadata, &name)?);
    Ok(Output { attachment, silent: sample.silent })
}

fn check(input: &Input) -> Result<(), OpError> {
    let unusable = |field| move |error: beam::Error| OpError::field(field, format!("cannot be used: {error}"));
    metadata::valid_vm_name(&input.name)
        .map_err(|_| OpError::field("name", "must be up to 63 lower-case letters, digits and `-`, such as shop-eu"))?;
    input.node.iter().try_for_each(|seed| seed.parse::<Seed>().map(drop)).map_err(unusable("node"))?;
    input.own_name.as_deref().map(str::parse::<NodeName>).transpose().map_err(unusable("own_name"))?;
    Cookie::new(&input.cookie).map_err(unusable("cookie"))?;
    if input.port.is_some() && input.epmd_port.is_some() {
        return Err(OpError::field("port", "cannot be combined with `epmd_port`"));
    }
    for (field, pem) in [("tls_ca", &input.tls_ca), ("tls_cert", &input.tls_cert), ("tls_key", &input.tls_key)] {
        if pem.as_ref().is_some_and(|pem| pem.len() > ATTACHMENT_PEM_BYTES_MAX) {
            let problem = format!("is larger than {}", rpc::human::limit(ATTACHMENT_PEM_BYTES_MAX as u64));
            return Err(OpError::field(field, problem));
        }
    }
    if input.tls_cert.is_some() != input.tls_key.is_some() {
        return Err(OpError::field("tls_cert", "and `tls_key` must be given together"));
    }
    let (identity, server_name) =
        (input.tls_cert.as_deref().zip(input.tls_key.as_deref()), input.tls_server_name.as_deref());
    match &input.tls_ca {
        Some(authority) => Tls::new(authority, identity, server_name)
            .map(drop)
            .map_err(|error| OpError::new(error.code(), error.to_string())),
        None if identity.is_some() || server_name.is_some() => Err(OpError::field("tls_ca", "is required for TLS")),
        None => Ok(()),
    }
}

async fn seal(call: &Call<Ports>, input: Input) -> Result<BeamSettings, OpError> {
    let vault = &call.context.vault;
    let cookie = vault.seal(BEAM_SECRET, input.cookie.trim().as_bytes(), call.deadline).await.map_err(failure)?;
    let key = match &input.tls_key {
        Some(key) => Some(vault.seal(BEAM_SECRET, key.as_bytes(), call.deadline).await.map_err(failure)?),
        None => None,
    };
    let (identity, server_name) = (input.tls_cert.as_deref().map(certificates).zip(key), input.tls_server_name);
    Ok(BeamSettings {
        seeds: input.node,
        cookie,
        epmd_port: input.epmd_port.unwrap_or(beam::EPMD_PORT),
        port: input.port,
        tls: input.tls_ca.map(|pem| BeamTls { authority: certificates(&pem), identity, server_name }),
        own_name: input.own_name,
        interval_ms: input.interval_s.map_or(SAMPLE_INTERVAL_DEFAULT.0, |seconds| seconds * 1_000),
    })
}

/// Erlang's `certfile` often contains the private key too, which must not be stored unencrypted.
fn certificates(pem: &str) -> String {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    const END: &str = "-----END CERTIFICATE-----";
    pem.split(BEGIN).skip(1).filter_map(|block| Some(format!("{BEGIN}{}{END}\n", block.split_once(END)?.0))).collect()
}

/// Fails unless a node answers.
async fn probe(call: &Call<Ports>, name: &str, settings: &BeamSettings) -> Result<Sample, OpError> {
    let (me, Millis(left)) = (call.context.core.me(), holder::time_left(call));
    let probe = ProbeCluster { cluster: name.to_owned(), settings: settings.clone(), timeout_ms: left / 3 };
    let sample: Sample = holder::decode(call.context.hosts.call(me, call.deadline, probe).await.map_err(failure)?)?;
    if !sample.nodes.is_empty() {
        return Ok(sample);
    }
    let reasons: Vec<_> = sample.silent.iter().map(|Silent { node, reason }| format!("{node}: {reason}")).collect();
    let from = node_name(&call.context.core.metadata(), me);
    Err(OpError::new(ErrorCode::Unreachable, format!("cannot connect to {}", reasons.join("; ")))
        .hint(format!("muster connects from its node {from}; `muster beam doctor` on that host checks each step")))
}

fn render(Output { attachment, silent }: Output) -> String {
    let AttachmentView { name, nodes, holder, .. } = attachment;
    let title = format!("attached {name} through {holder}, and found {}", count(nodes.len(), "node"));
    rpc::human::paragraphs([text::section(&title, nodes), text::silent(&silent)])
}
