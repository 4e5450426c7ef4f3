//! The life of an attached Erlang cluster.

use auth::Sealed;
use base::NodeId;
use metadata::{BeamChange, BeamEvent, BeamSettings, BeamTls};

/// Attach, report, move and detach, for a log in which the first of them has the index `epoch`.
pub fn changes(epoch: u64) -> [BeamChange; 4] {
    let sealed = |byte| Sealed { key: 1, bytes: vec![byte; 3] };
    let identity = Some(("certificate".into(), sealed(2)));
    let settings = Box::new(BeamSettings {
        seeds: vec!["a@host".into()],
        cookie: sealed(1),
        epmd_port: 4369,
        port: Some(9100),
        tls: Some(BeamTls { authority: "authority".into(), identity, server_name: Some("host".into()) }),
        own_name: Some("muster".into()),
        interval_ms: 10_000,
    });
    let nodes = [("a@host".into(), true), ("b@host".into(), false)];
    [
        BeamChange::Attach { settings, holder: NodeId(1), nodes: [nodes[0].clone()].into() },
        BeamChange::Report { epoch, sequence: 1, nodes: nodes.into(), events: events() },
        BeamChange::Move { epoch, holder: NodeId(1), reason: "node2 does not answer".into() },
        BeamChange::Detach,
    ]
}

/// A report with the events that came with cluster version 4.
pub fn of_applications(epoch: u64) -> BeamChange {
    let text = |text: &str| Some(text.to_owned());
    let event = |name: &str, reason: &str| BeamEvent {
        name: name.into(),
        reason: reason.into(),
        erlang_node: text("b@host"),
        ..BeamEvent::default()
    };
    let of_shop = |name, reason| BeamEvent { application: text("shop"), ..event(name, reason) };
    let lost = event("beam.process_lost", "cart on b@host is gone and was not restarted");
    let events = vec![
        of_shop("beam.application_stopped", "the application shop has stopped on b@host"),
        BeamEvent { process: text("cart"), pid: text("<0.95.0>"), ..lost },
        of_shop("beam.application_started", "the application shop runs again on b@host"),
    ];
    BeamChange::Report { epoch, sequence: 1, nodes: [("b@host".into(), true)].into(), events }
}

fn events() -> Vec<BeamEvent> {
    let text = |text: &str| Some(text.to_owned());
    let event =
        |name: &str, reason: &str| BeamEvent { name: name.into(), reason: reason.into(), ..BeamEvent::default() };
    let of_node = |name, reason| BeamEvent { erlang_node: text("b@host"), ..event(name, reason) };
    let of_process = |name, reason| BeamEvent { process: text("cart"), pid: text("<0.95.0>"), ..of_node(name, reason) };
    let groups = Some(vec![vec!["a@host".into()], vec!["b@host".into()]]);
    let restarted = of_process("beam.process_restarted", "cart on b@host was restarted: <0.90.0> is now <0.95.0>");
    let growing = of_process("beam.queue_growing", "the queue of cart on b@host is growing: 500 messages");
    vec![
        of_node("beam.node_found", "b@host was found"),
        of_node("beam.node_restarted", "b@host was restarted"),
        event("beam.partition", "partition: no connection between a@host and b@host"),
        BeamEvent { groups, ..event("beam.split_brain", "split brain: [a@host], [b@host] run as separate clusters") },
        event("beam.healed", "the partition has healed: a@host, b@host are connected"),
        BeamEvent { old_pid: text("<0.90.0>"), ..restarted },
        BeamEvent { queue: Some(500), ..growing },
        of_node("beam.node_lost", "b@host was lost: the connection closed before the node answered"),
    ]
}
