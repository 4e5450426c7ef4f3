//! What the policy decides. No socket is involved.

use std::net::Ipv4Addr;
use std::time::Duration;

use crate::limits::LEARNED_FOR;
use crate::packet::{Flow, Transport};
use crate::policy::Verdict::{Allow, Defer, Refuse};
use crate::policy::{Policy, Verdict};
use crate::protocol::Guard;

const THIS_HOST: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const NOW: Duration = Duration::ZERO;

fn policy(egress: Option<&str>) -> Policy {
    let mut policy =
        Policy::new(egress.map(|rules| rules.split_whitespace().map(|rule| rule.parse().unwrap()).collect()));
    policy.on_guard(Guard { addresses: [Ipv4Addr::new(192, 0, 2, 2)].into(), ports: [7400, 7401, 9092].into() });
    policy
}

/// `ADDRESS` for ping, or `ADDRESS:PORT[/udp]`.
fn flow(text: &str) -> Flow {
    let (transport, remote) = match text.strip_suffix("/udp") {
        Some(remote) => (Transport::Udp, remote.parse()),
        None if text.contains(':') => (Transport::Tcp, text.parse()),
        None => (Transport::Ping, format!("{text}:0").parse()),
    };
    Flow { transport, remote: remote.unwrap(), guest_port: 4000 }
}

#[track_caller]
fn check(policy: &Policy, destinations: &str, expected: Verdict) {
    for destination in destinations.split(' ') {
        assert_eq!(policy.decide(NOW, flow(destination), |address| address == THIS_HOST), expected, "{destination}");
    }
}

#[test]
fn no_rule_or_name_opens_the_guarded_destinations() {
    let guarded = "127.0.0.1:80 127.9.9.9:53/udp 0.0.0.0:80 0.1.2.3:80 10.0.2.2:80 10.0.2.15:80 169.254.169.254:80 \
                   169.254.0.1 100.100.100.200:80 224.0.0.1:1/udp 255.255.255.255:1/udp \
                   192.0.2.1:7400 192.0.2.2:9092 192.0.2.2:7401/udp";
    for mut policy in [None, Some("*"), Some("a.test")].map(policy) {
        guarded.split(' ').for_each(|text| policy.on_resolved(NOW, "a.test", *flow(text).remote.ip(), NOW));
        check(&policy, guarded, Refuse);
        check(&policy, "192.0.2.1:80 192.0.2.2:53/udp 192.0.2.2", Allow);
    }
}

#[test]
fn without_a_daemon_what_may_be_a_node_has_to_wait() {
    check(&Policy::new(None), "192.0.2.3:80", Defer);
    let mut policy = policy(None);
    check(&policy, "192.0.2.3:9092", Allow);
    policy.on_daemon_lost();
    check(&policy, "192.0.2.3:9092", Defer);
    check(&policy, "192.0.2.1:9092 192.0.2.2:9092", Refuse);
    check(&policy, "192.0.2.3:80 240.0.0.1:9092", Allow);
}

#[test]
fn a_list_allows_only_what_it_names() {
    check(&policy(Some("")), "192.0.2.3:80 192.0.2.3:53/udp 192.0.2.3 240.0.0.1:80", Refuse);
    let policy = policy(Some("10.1.2.3/16 192.0.2.3:80-81/tcp *:123/udp"));
    check(&policy, "10.1.0.0 10.1.255.255:1/udp 192.0.2.3:81 192.0.2.9:123/udp", Allow);
    check(&policy, "10.2.0.0 192.0.2.3:82 192.0.2.3:80/udp 192.0.2.3 192.0.2.9:123 240.0.0.1:123/udp", Refuse);
}

#[test]
fn a_name_allows_the_addresses_that_it_resolved_to() {
    let mut policy = policy(Some("A.test:443 *.b.test db.muster:5432"));
    check(&policy, "192.0.2.3:443", Refuse);
    for (name, address) in
        [("a.test", "192.0.2.3"), ("x.b.test", "192.0.2.4"), ("db.muster", "240.0.0.1"), ("x.b.test", "240.0.0.2")]
    {
        policy.on_resolved(NOW, name, address.parse().unwrap(), NOW);
    }
    check(&policy, "192.0.2.3:443 192.0.2.4:80 240.0.0.1:5432", Allow);
    check(&policy, "192.0.2.3:80 240.0.0.1:22 240.0.0.2:80", Refuse);
    let later = ["192.0.2.3:443", "240.0.0.1:5432"].map(|text| policy.decide(LEARNED_FOR, flow(text), |_| false));
    assert_eq!(later, [Refuse, Allow]);
}

#[test]
fn only_names_that_may_be_reached_are_resolved() {
    let resolved = |egress| -> Vec<&str> {
        let names = ["a.test", "x.a.test", "xa.test", "db.muster"];
        names.into_iter().filter(|name| policy(Some(egress)).may_resolve(name)).collect()
    };
    assert!(resolved("").is_empty() && resolved("10.0.0.0/8").is_empty());
    assert_eq!(resolved("a.test"), ["a.test"]);
    assert_eq!(resolved("*.a.test *.muster"), ["x.a.test", "db.muster"]);
    assert_eq!(resolved("*:443"), ["a.test", "x.a.test", "xa.test"]);
}

#[test]
fn new_rules_apply_to_open_flows_and_known_names() {
    let rules = |rules: &str| Some(rules.split_whitespace().map(|rule| rule.parse().unwrap()).collect());
    let continues =
        |policy: &Policy| ["192.0.2.3:443", "192.0.2.4:443"].map(|it| policy.may_continue(flow(it), |_| false));
    let mut policy = policy(None);
    policy.on_resolved(NOW, "a.test", "192.0.2.3".parse().unwrap(), NOW);
    policy.on_egress(2, rules("a.test"));
    assert_eq!(continues(&policy), [true, false]);
    // A daemon that has just started may know only an earlier revision.
    policy.on_egress(1, None);
    assert_eq!(continues(&policy), [true, false]);
    policy.on_egress(3, rules(""));
    assert_eq!(continues(&policy), [false, false]);
}

#[test]
fn a_guest_answers_other_vms_but_needs_a_rule_for_what_it_has_opened() {
    let (mut policy, peer) = (policy(None), flow("240.0.0.1:80"));
    policy.on_opened_to_vm(NOW, peer);
    policy.on_egress(1, Some(Vec::new()));
    policy.on_packet_from_vm(NOW, peer, false);
    assert!(!policy.may_answer(NOW, peer));
    policy.on_egress(2, None);
    policy.on_packet_from_vm(NOW, peer, true);
    policy.on_egress(3, Some(Vec::new()));
    assert!(policy.may_answer(NOW, peer));
}
