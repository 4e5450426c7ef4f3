use std::collections::BTreeSet;

use base::SplitMix64;

use super::AclOperation::{All, Alter, AlterConfigs, Create, Describe, DescribeConfigs, Read, Write};
use super::AclPermission::{Allow, Deny};
use super::*;

/// A name that ends in `+` is a prefix.
fn acl(permission: AclPermission, user: &str, operation: AclOperation, name: &str) -> Acl {
    let pattern_type = if name.ends_with('+') { PatternType::Prefixed } else { PatternType::Literal };
    let (user, name) = (user.into(), name.trim_end_matches('+').into());
    Acl { user, resource_type: ResourceType::Topic, name, pattern_type, operation, permission, host: None }
}

fn ann(roles: &[&str]) -> Subject {
    let grants = roles.iter().map(|role| role.parse().unwrap()).collect();
    Subject { user: "ann".into(), grants, host: [127, 0, 0, 1].into() }
}

/// What ann may do with the topic `shop-orders`.
#[track_caller]
fn check(roles: &[&str], acls: &[Acl], expected: &[AclOperation]) {
    let (acls, name) = (Acls::from_iter(acls.iter().cloned()), "shop-orders");
    let allowed = |it: &AclOperation| acls.decide(&ann(roles), *it, (ResourceType::Topic, name), name).is_ok();
    assert_eq!(ResourceType::Topic.operations().iter().copied().filter(allowed).collect::<Vec<_>>(), expected);
}

#[test]
fn acls_decide_as_in_kafka() {
    check(&[], &[acl(Allow, "ben", All, "*"), acl(Allow, "ann", All, "shop-"), acl(Allow, "ann", All, "*+")], &[]);
    check(&[], &[acl(Allow, "ann", Write, "shop-+")], &[Write, Describe]);
    check(&[], &[acl(Allow, "*", AlterConfigs, "*")], &[DescribeConfigs, AlterConfigs]);
    check(&[], &[acl(Allow, "ann", Create, "shop-orders+")], &[Create]);
    check(&[], &[acl(Allow, "ann", Read, "shop-orders"), acl(Deny, "*", Read, "s+")], &[Describe]);
    check(&[], &[Acl { resource_type: ResourceType::Group, ..acl(Allow, "ann", All, "*") }], &[]);
    let from = |host| [Acl { host: parse_host(host).unwrap(), ..acl(Allow, "ann", Describe, "*") }];
    check(&[], &from("127.0.0.2"), &[]);
    check(&[], &from("::ffff:127.0.0.1"), &[Describe]);
}

#[test]
fn roles_allow_unless_an_acl_denies() {
    let (everything, deny) = (ResourceType::Topic.operations(), [acl(Deny, "ann", All, "*")]);
    check(&["viewer", "admin:bank-"], &[], &[Read, Describe, DescribeConfigs]);
    check(&["operator:shop-"], &[], everything);
    check(&["admin:shop-", "operator"], &deny, &[]);
    check(&["admin"], &deny, everything);
    let altered = Acls::default().decide(&ann(&["operator"]), Alter, (ResourceType::Cluster, CLUSTER_NAME), "");
    assert_eq!(altered, Err(Refusal::Missing(crate::Role::Admin)));
}

#[test]
fn the_index_finds_what_a_scan_finds() {
    let random = &mut SplitMix64::new(1);
    let name = |random: &mut SplitMix64| -> String {
        (0..=random.below(5)).map(|_| ['a', 'ä', 'ö', '*'][random.below(4) as usize]).collect()
    };
    let (mut acls, mut all) = (Acls::default(), BTreeSet::new());
    for round in 0..3_000 {
        let one = acl(Allow, ["ann", "ben", "*"][round % 3], Read, &(name(random) + ["", "+"][round % 2]));
        if all.remove(&one) {
            acls.remove(&one);
        } else {
            acls.insert(&one);
            all.insert(one);
        }
        let name = name(random);
        let scanned: BTreeSet<_> = all.iter().filter(|acl| acl.user != "ben" && acl.covers(&name)).collect();
        assert_eq!(acls.covering("ann", &name).collect::<BTreeSet<_>>(), scanned, "{name}");
    }
    acls.remove_user("ben");
    assert_eq!(acls, all.into_iter().filter(|acl| acl.user != "ben").collect());
}
