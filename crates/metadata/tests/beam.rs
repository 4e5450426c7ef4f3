//! Attached Erlang clusters: holders, fencing, and the topic of samples.

use base::{ClusterId, ClusterVersion, ErrorCode, NodeId, VersionRange, Wall};
use metadata::{BeamChange, Command, CommandEnvelope, CommandResult, Metadata, NodeLifecycle};
use wire::Member;

use crate::fixtures;
use crate::story::beam;

/// Three nodes, of which the first holds `shop`.
fn attached() -> (Metadata, [BeamChange; 4]) {
    let member = Member { versions: VersionRange::BINARY, ..Member::default() };
    let mut state = Metadata::bootstrap(ClusterId([1; 16]), member, Wall(0));
    for id in (1..=3).map(NodeId) {
        let mut record = state.nodes[&NodeId(1)].clone();
        record.member.node = id;
        state.nodes.insert(id, record);
    }
    let changes = beam::changes(state.applied + 1);
    assert_eq!(change(&mut state, &changes[0]), Ok(2), "the attachment and its topic");
    (state, changes)
}

/// How many events the command publishes.
fn apply(state: &mut Metadata, command: Command) -> Result<usize, ErrorCode> {
    let before = state.outbox.len();
    let result = state.apply(state.applied + 1, &CommandEnvelope::new(None, Wall(0), command));
    assert_eq!(Metadata::decode(&state.encode()).as_ref(), Ok(&*state));
    match result {
        CommandResult::Refused { code, .. } => Err(code),
        _ => Ok(state.outbox.len() - before),
    }
}

fn change(state: &mut Metadata, change: &BeamChange) -> Result<usize, ErrorCode> {
    apply(state, Command::ChangeBeam { name: "shop".into(), change: change.clone() })
}

#[test]
fn reports_count_once_and_only_in_their_epoch() {
    let (mut state, [attach, report, take_over, detach]) = attached();
    let steps = [
        (&attach, Err(ErrorCode::AlreadyExists)),
        (&report, Ok(8)),
        (&report, Ok(0)),
        (&take_over, Ok(1)),
        (&take_over, Err(ErrorCode::StaleEpoch)),
        (&report, Err(ErrorCode::StaleEpoch)),
        (&detach, Ok(1)),
        (&report, Err(ErrorCode::NotFound)),
        (&attach, Ok(1)),
        (&report, Err(ErrorCode::StaleEpoch)),
    ];
    for (at, (step, expected)) in steps.into_iter().enumerate() {
        assert_eq!(change(&mut state, step), expected, "step {at}");
    }
}

#[test]
fn a_holder_is_replaced_by_an_active_node_that_is_up() {
    let (mut state, _) = attached();
    let planned = |state: &Metadata, up: &[u64]| match state
        .plan_holder(&state.attachments["shop"], |node| up.contains(&node.0))
    {
        Some(BeamChange::Move { holder, .. }) => Some(holder.0),
        _ => None,
    };
    assert_eq!([planned(&state, &[1, 2, 3]), planned(&state, &[3])], [None, Some(3)]);
    state.nodes[&NodeId(1)].lifecycle = NodeLifecycle::Draining;
    assert_eq!([planned(&state, &[1, 2, 3]), planned(&state, &[1])], [Some(2), None]);
    state.nodes.remove(&NodeId(1));
    assert_eq!(planned(&state, &[1, 2, 3]), Some(2));
}

#[test]
fn samples_can_be_deleted_only_after_detaching() {
    let (mut state, _) = attached();
    let delete = Command::DeleteTopic { name: "muster.beam.shop".into() };
    assert!(state.check_writable("muster.beam.shop").is_err());
    assert_eq!(apply(&mut state, delete.clone()), Err(ErrorCode::FailedPrecondition));
    assert_eq!([change(&mut state, &BeamChange::Detach), apply(&mut state, delete)], [Ok(1); 2]);
}

#[test]
fn encodings() {
    let mut fixtures = fixtures::Fixtures::of(env!("CARGO_MANIFEST_DIR"), "beam");
    fixtures.each(|_| ClusterVersion::V3, &beam::changes(7));
    fixtures.value(ClusterVersion::V4, "applications", &beam::of_applications(7));
    fixtures.finish();
}
