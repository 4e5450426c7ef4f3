//! Users and tokens: their encodings, and when an identity stops counting.

use auth::limits::USER_LOGINS_MAX;
use auth::scram::ScramRecord;
use auth::{AccessMode, Grant, Identity, Role, TokenHash};
use base::{ClusterVersion, Wall};
use metadata::{AccessChange, Command, CommandEnvelope, CommandResult, Metadata, TokenHolder, UserChange};

use crate::fixtures::Fixtures;

fn ann() -> String {
    "ann".into()
}

fn grant() -> Grant {
    Grant { role: Role::Operator, prefix: "shop-".into() }
}

fn hash(number: u8) -> TokenHash {
    TokenHash([number; 32])
}

fn create() -> AccessChange {
    AccessChange::CreateUser { name: ann(), grants: vec![grant()], password: ScramRecord::default() }
}

fn token(number: u8, holder: TokenHolder) -> AccessChange {
    AccessChange::CreateToken { hash: hash(number), holder, expires: Wall(100) }
}

fn redeem(number: u8) -> AccessChange {
    AccessChange::Redeem { invitation: hash(number), login: hash(99), expires: Wall(200) }
}

/// The index is also the time.
fn applies(state: &mut Metadata, change: AccessChange) -> bool {
    let index = state.applied + 1;
    state.apply(index, &CommandEnvelope::new(None, Wall(index as i64), Command::ChangeAccess { change }))
        == CommandResult::Done
}

fn with_ann() -> Metadata {
    let mut state = Metadata::default();
    state.cluster_version = ClusterVersion::V3;
    assert!(applies(&mut state, create()));
    state
}

fn counts(state: &Metadata, token: u8, now: i64) -> bool {
    state.principal(&Identity::Token(hash(token)), Wall(now)).is_some()
}

#[test]
fn encodings() {
    let (mut fixtures, mut state) = (Fixtures::of(env!("CARGO_MANIFEST_DIR"), "access"), with_ann());
    let password = ScramRecord::new("pencil", &[1; 16]);
    let changes = [
        AccessChange::DeleteUser { name: ann() },
        create(),
        AccessChange::SetMode {
            mode: AccessMode::Enforced,
            decoy_seed: hash(0),
            admin: Some(("admin".into(), password.clone())),
        },
        AccessChange::ChangeUser { name: ann(), change: UserChange::AddCertificate([2; 32], Wall(100)) },
        token(1, TokenHolder::Invitation(ann())),
        redeem(1),
        AccessChange::RevokeToken { hash: hash(1) },
    ];
    fixtures.each(|_| ClusterVersion::V3, &changes);
    assert!(changes.into_iter().all(|change| applies(&mut state, change)));
    assert_eq!(Metadata::decode(&state.encode()).unwrap().access, state.access);
    fixtures.value(ClusterVersion::V3, "user-record", &state.access.users["ann"]);
    fixtures.value(ClusterVersion::V3, "token-record", &state.access.tokens[&hash(99)]);
    let changes = [
        UserChange::Grant(grant()),
        UserChange::Revoke(grant()),
        UserChange::SetPassword(password, Some(hash(1))),
        UserChange::AddCertificate([2; 32], Wall(100)),
        UserChange::RemoveCertificates(Some([2; 32])),
        UserChange::LogOut,
    ];
    fixtures.each(|_| ClusterVersion::V3, &changes);
    let holders = [
        TokenHolder::Service { name: "ci".into(), grants: vec![grant()], created_by: ann() },
        TokenHolder::User(ann()),
        TokenHolder::Invitation(ann()),
        TokenHolder::External { name: "sso:ann".into(), groups: vec!["staff".into()] },
    ];
    fixtures.each(|_| ClusterVersion::V3, &holders);
    fixtures.finish();
}

#[test]
fn only_the_latest_invitation_works_once_and_in_time() {
    let mut state = with_ann();
    assert!((1..=2).all(|number| applies(&mut state, token(number, TokenHolder::Invitation(ann())))));
    assert!(!counts(&state, 2, 0), "an invitation is not a login");
    let mut late = state.clone();
    late.skip(100);
    assert!(!applies(&mut late, redeem(2)));
    assert_eq!([1, 2, 2, 99].map(|number| applies(&mut state, redeem(number))), [false, true, false, false]);
    assert!(counts(&state, 99, 199) && !counts(&state, 99, 200));
}

#[test]
fn logins_end_with_the_password_and_the_user() {
    let mut state = with_ann();
    let session = state.access.users["ann"].identity();
    assert!((0..=USER_LOGINS_MAX as u8).all(|number| applies(&mut state, token(number, TokenHolder::User(ann())))));
    assert!(!counts(&state, 0, 0) && counts(&state, 1, 0), "the oldest makes room");
    let change = UserChange::SetPassword(ScramRecord::default(), Some(hash(2)));
    assert!(applies(&mut state, AccessChange::ChangeUser { name: ann(), change }));
    assert!(!counts(&state, 1, 0) && counts(&state, 2, 0));
    assert!(applies(&mut state, AccessChange::DeleteUser { name: ann() }) && applies(&mut state, create()));
    assert!(!counts(&state, 2, 0) && state.principal(&session, Wall(0)).is_none(), "a namesake inherits nothing");
}
