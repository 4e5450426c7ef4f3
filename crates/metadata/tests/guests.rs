//! The roles of a guest, and the fencing of its commands.

use auth::Identity;
use base::{ClusterId, ErrorCode, NodeId, StartId, VersionRange, VmEpoch, VmId, Wall};
use compute::{VmOptions, VmReport, VmReportEvent, VmSpec};
use metadata::{Command, CommandEnvelope, CommandResult, KeyLife, Metadata};
use wire::Member;

fn apply(state: &mut Metadata, command: Command) -> CommandResult {
    state.apply(state.applied + 1, &CommandEnvelope::new(None, Wall(0), command))
}

fn spec(roles: &[&str]) -> VmSpec {
    let roles = Some(roles.iter().map(|role| role.parse().expect("a role")).collect());
    let options = Some(Box::new(VmOptions { roles, ..VmOptions::default() }));
    VmSpec { cpus: 1, memory_mib: 128, image: "minimal".into(), node: None, options }
}

fn roles(state: &Metadata, guest: StartId) -> Option<Vec<String>> {
    Some(state.principal(&Identity::Guest(guest), Wall(0))?.grants.iter().map(ToString::to_string).collect())
}

#[test]
fn a_guest_never_gets_the_roles_of_its_successor() {
    let member = Member { versions: VersionRange::BINARY, ..Member::default() };
    let state = &mut Metadata::bootstrap(ClusterId([1; 16]), member, Wall(0));
    let vm = VmId(1);
    let node = NodeId(1);
    apply(state, Command::CreateVm { name: "a".into(), spec: spec(&["operator:shop-", "viewer:bank-"]) });
    apply(state, Command::AssignVm { vm, node, epoch: VmEpoch(1), placement: String::new() });
    let old = state.vms[&vm].start_id();
    apply(state, Command::UpdateVm { vm, revision: 0, spec: spec(&["admin:s"]), stay_on: Some(node) });
    assert_eq!(roles(state, old).unwrap(), ["operator:shop-"]);
    let put = |guest| {
        Command::PutKey { key: "k".into(), value: "v".into(), expect: None, life: KeyLife::Lasting }
            .sent_by(Some(guest))
    };
    assert!(matches!(apply(state, put(old)), CommandResult::KeyPut { version: 1, .. }));

    let report = VmReport { vm, epoch: old.epoch, incarnation: old.incarnation, event: VmReportEvent::Stopped };
    apply(state, Command::ReportVm { node, report });
    let new = state.vms[&vm].start_id();
    assert_eq!(roles(state, old), None);
    assert_eq!(roles(state, new).unwrap(), ["admin:s"]);
    assert!(matches!(apply(state, put(old)), CommandResult::Refused { code: ErrorCode::Unauthenticated, .. }));
    assert!(matches!(apply(state, put(new)), CommandResult::KeyPut { version: 2, .. }));
}
