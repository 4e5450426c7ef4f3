//! `cluster.balance`: shows the balancer's plan and its progress.

use base::{ClusterVersion, ErrorCode, GroupId, NodeId};
use metadata::cluster_settings::BALANCE_RATE;
use metadata::moves::Move;
use ports::{GetBalance, Ports, failure, node_name};
use rpc::{Call, Column, Example, Method, NoInput, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{cluster_leader, latest, notes_text};

const MOVES_SHOWN_MAX: usize = 20;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// `balanced`, `moving`, `waiting` if something holds moves back, or `off`.
    state: String,
    /// The setting `balance.rate.bytes`.
    rate_bytes: u64,
    /// The bytes that the listed moves still have to copy.
    remaining_bytes: u64,
    nodes: Vec<NodeShareView>,
    /// The moves in progress, and then up to 1,024 planned ones.
    moves: Vec<MoveView>,
    /// Each line names something that holds moves back.
    obstacles: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct NodeShareView {
    name: String,
    zone: Option<String>,
    replicas: u64,
    /// The groups whose preferred leader it is.
    leaders: u64,
    size_bytes: u64,
    /// The bytes per second that clients write to its replicas and read from its leaders, over about a minute.
    traffic_bytes: u64,
    /// It is null if the node does not answer.
    disk_percent: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct MoveView {
    /// The id of its Raft group.
    group: u64,
    /// `TOPIC/PARTITION`, or `volume NAME`.
    name: String,
    /// `moving` or `planned`.
    state: String,
    /// The nodes before the move, with the preferred leader first.
    from: Vec<String>,
    to: Vec<String>,
    /// The bytes to copy. A change of the leader has none.
    size_bytes: u64,
    copied_bytes: u64,
}

const NODES: &[Column] = &[
    Column::plain("NODE", "/name"),
    Column::plain("ZONE", "/zone"),
    Column::plain("REPLICAS", "/replicas"),
    Column::plain("TO LEAD", "/leaders"),
    Column::bytes("SIZE", "/size_bytes"),
    Column::bytes("TRAFFIC/S", "/traffic_bytes"),
    Column::plain("DISK %", "/disk_percent"),
];
const MOVES: &[Column] = &[
    Column::plain("GROUP", "/name"),
    Column::plain("STATE", "/state"),
    Column::plain("FROM", "/from"),
    Column::plain("TO", "/to"),
    Column::bytes("SIZE", "/size_bytes"),
    Column::bytes("COPIED", "/copied_bytes"),
];

pub(super) fn operation() -> Operation<Ports> {
    Operation::new(
        "cluster.balance",
        "Show how replicas and leaders are spread, and which will move",
        (Method::Get, "/v1/cluster/balance"),
        run,
    )
    .docs("It changes nothing. The plan is carried out while the cluster's setting `balance.enable` is true.")
    .examples(&[Example {
        command: "muster cluster balance",
        says: "the load of each node, the plan and its progress",
    }])
    .reads_state()
    .errors(&[ErrorCode::UnsupportedVersion])
    .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    if let Some(reason) = metadata.too_early(ClusterVersion::V5) {
        return Err(OpError::new(ErrorCode::UnsupportedVersion, reason));
    }
    let leader = cluster_leader(&call, call.deadline)
        .await
        .ok_or_else(|| OpError::new(ErrorCode::NoLeader, "the cluster has no leader"))?;
    let report = call.context.hosts.call(leader, call.deadline, GetBalance).await.map_err(failure)?;
    let names = |nodes: &[NodeId]| nodes.iter().map(|node| node_name(&metadata, *node)).collect();
    let view = |group: &GroupId, it: &Move, state: &str, copied_bytes| {
        let name = metadata.partitions.get(group)?.title();
        Some(MoveView {
            group: group.0,
            name,
            state: state.into(),
            from: names(&it.from),
            to: names(&it.to),
            size_bytes: it.copied_bytes(),
            copied_bytes,
        })
    };
    let moving = report.moving.iter().filter_map(|(group, it, copied)| view(group, it, "moving", *copied));
    let moves =
        Vec::from_iter(moving.chain(report.planned.iter().filter_map(|(group, it)| view(group, it, "planned", 0))));
    let state = match (moves.is_empty(), report.moving.is_empty() && !report.obstacles.is_empty()) {
        _ if !metadata.balances() => "off",
        (_, true) => "waiting",
        (true, false) => "balanced",
        (false, false) => "moving",
    };
    let nodes = report.nodes.iter().map(|(node, it)| NodeShareView {
        name: node_name(&metadata, *node),
        zone: metadata.nodes.get(node).and_then(|record| record.zone()).map(str::to_owned),
        replicas: it.replicas,
        leaders: it.leaders,
        size_bytes: it.bytes,
        traffic_bytes: it.traffic,
        disk_percent: it.disk_percent,
    });
    Ok(Output {
        state: state.into(),
        rate_bytes: metadata.cluster_number(&BALANCE_RATE),
        remaining_bytes: moves.iter().map(|it| it.size_bytes - it.copied_bytes).sum(),
        nodes: nodes.collect(),
        moves,
        obstacles: report.obstacles,
    })
}

fn text(output: Output) -> String {
    let mut parts = vec![human::table_of(NODES, &output.nodes)];
    let mut summary = output.state.clone();
    if !output.moves.is_empty() {
        parts.push(human::table_of(MOVES, &output.moves[..output.moves.len().min(MOVES_SHOWN_MAX)]));
        let [remaining, rate] = [output.remaining_bytes, output.rate_bytes].map(human::size);
        summary += &format!(
            ": {} with {remaining} to copy, at up to {rate}/s for each node",
            human::count(output.moves.len(), "move")
        );
    }
    if output.state == "off" {
        summary += "\nturn balancing on with `muster cluster configure --config balance.enable=true`";
    }
    parts.push(summary + &notes_text(&output.obstacles));
    human::paragraphs(parts)
}
