//! The issuer's identities, and the name of the audit trail.

use auth::sso::Provider;
use auth::{Grant, Identity, Role};
use base::{ClusterId, ClusterVersion, TopicId, Wall};
use metadata::{AUDIT_TOPIC, Command, CommandEnvelope, CommandResult, Metadata, SsoChange, SsoSettings};

fn cluster(version: ClusterVersion) -> Metadata {
    let mut state = Metadata::bootstrap(ClusterId([1; 16]), wire::Member::default(), Wall(0));
    state.cluster_version = version;
    state
}

fn accepts(state: &mut Metadata, command: Command) -> bool {
    let result = state.apply(state.applied + 1, &CommandEnvelope::new(None, Wall(0), command));
    !matches!(result, CommandResult::Refused { .. })
}

#[test]
fn an_open_connection_follows_roles_and_issuer() {
    let mut state = cluster(ClusterVersion::V3);
    let configure = |issuer: &str| {
        let provider = Provider { issuer: issuer.into(), ..Provider::default() };
        SsoChange::Configure(Box::new(SsoSettings { provider, ..SsoSettings::default() }))
    };
    let role = || Grant::everywhere(Role::Viewer);
    let grant = || SsoChange::Grant("ops".into(), role());
    let ann =
        Identity::External { issuer: "a".into(), name: "sso:ann".into(), groups: vec!["ops".into()], expires: Wall(9) };
    for (change, accepted, admitted) in [
        (grant(), false, false),
        (configure("a"), true, false),
        (grant(), true, true),
        (configure("a"), true, true),
        (configure("b"), false, true),
        (SsoChange::Revoke("ops".into(), role()), true, false),
        (grant(), true, true),
        (SsoChange::Disable, true, false),
        (configure("b"), true, false),
        (grant(), true, false),
    ] {
        assert_eq!(accepts(&mut state, Command::ChangeSso { change: change.clone() }), accepted, "{change:?}");
        assert_eq!(state.principal(&ann, Wall(8)).is_some(), admitted, "{change:?}");
        assert_eq!(state.principal(&ann, Wall(9)), None);
    }
}

#[test]
fn an_older_topic_never_becomes_the_audit_trail() {
    let (mut state, name) = (cluster(ClusterVersion::V2), || AUDIT_TOPIC.to_owned());
    let create = || Command::CreateTopic {
        name: name(),
        topic_id: TopicId([2; 16]),
        partitions: 1,
        replication_factor: None,
        config: Vec::new(),
    };
    assert!(accepts(&mut state, create()));
    state.cluster_version = ClusterVersion::V3;
    assert!(!accepts(&mut state, Command::StartAudit) && state.check_writable(AUDIT_TOPIC).is_ok());
    assert!(accepts(&mut state, Command::DeleteTopic { name: name() }) && accepts(&mut state, create()));
    assert!(accepts(&mut state, Command::DeleteTopic { name: name() }));
    assert!(accepts(&mut state, Command::StartAudit) && state.check_writable(AUDIT_TOPIC).is_err());
    assert!(!accepts(&mut state, Command::DeleteTopic { name: name() }));
}
