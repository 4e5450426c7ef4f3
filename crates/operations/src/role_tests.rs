//! Every operation of the registry under every role, in a cluster that the teams `shop-` and `bank-` share.

use std::sync::{Arc, LazyLock};

use auth::{Identity, Principal, Role};
use base::{ErrorCode, NodeId, Wall};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use metadata::{Command, ImageChange, ImageRecord};
use ports::{Core, Ports};
use rpc::{Authenticator, Credentials, Guard, Idempotency, OpError, Output, Registry, Spec};
use serde_json::{Value, json};

use crate::testing::{World, call};

static REGISTRY: LazyLock<Arc<Registry<Ports>>> = LazyLock::new(|| Arc::new(crate::registry().unwrap()));

/// The operations that need no role.
const WITHOUT_ROLE: &str = "access.login access.logout access.redeem access.whoami node.addresses \
                            sso.offer sso.start sso.finish tls.export user.client-config user.password";
/// Nouns whose changes are for administrators.
const ADMINISTRATION: &str = "access acl api-token backup cluster link node sso tier tls token user webhook";
/// A query may be too long for a URL, which proxies also log.
const READ_BY_POST: &str = "sql.query";
/// Operations that name no object of a team.
const NAMELESS: &str = "image.upload lease.grant node.inspect sql.query";

fn among(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

struct Caller(Principal);

impl Authenticator for Caller {
    fn authenticate<'a>(&'a self, _: &'a Credentials) -> BoxFuture<'a, Result<Principal, OpError>> {
        Box::pin(async { Ok(self.0.clone()) })
    }
}

/// What a caller with these roles gets without waiting; of a stream, its items.
fn ask(world: &Arc<World>, roles: &str, operation: &str, input: Value) -> Result<Value, OpError> {
    let grants = roles.split_whitespace().map(|role| role.parse().unwrap()).collect();
    let caller = Principal { name: roles.into(), identity: Identity::User { name: roles.into(), id: 0 }, grants };
    let pipeline = world.pipeline_of(REGISTRY.clone(), Arc::new(Caller(caller)));
    match pipeline.invoke(call(operation, input)).now_or_never().transpose()? {
        None => Ok(Value::Null),
        Some(Output::Value(value)) => Ok(value),
        Some(Output::Stream(mut items)) => {
            std::iter::from_fn(|| items.next().now_or_never().flatten()).take(20).collect()
        }
    }
}

fn is_denied(outcome: &Result<Value, OpError>) -> bool {
    outcome.as_ref().is_err_and(|error| error.code == ErrorCode::PermissionDenied)
}

fn shared_cluster() -> Arc<World> {
    static STATE: LazyLock<Arc<metadata::Metadata>> = LazyLock::new(|| two_teams().metadata());
    let world = World::new(1);
    world.restore(&STATE);
    world.patient();
    world.hang_ups();
    world
}

/// Each team has one object of each kind, called `TEAM-a`. Their locks have the leases 1 and 2.
fn two_teams() -> Arc<World> {
    let world = World::new(1);
    world.patient();
    world.hang_ups();
    for team in ["shop-", "bank-"] {
        let name = format!("{team}a");
        let image = compute::ImageRef {
            digest: "0".repeat(64),
            kind: compute::ImageKind::Container,
            bytes: 1,
            config: Default::default(),
        };
        let record = Box::new(ImageRecord { image, source: name.clone(), fingerprint: None, imported: Wall(0) });
        world.apply(Command::ChangeImages { change: ImageChange::Put { name: name.clone(), record, node: NodeId(1) } });
        let change = compute::VolumeChange::Create { node: NodeId(1), size_mib: 16, owner: None, replicas: None };
        world.apply(Command::ChangeVolume { name: name.clone(), change });
        let change =
            metadata::AccessChange::CreateUser { name: name.clone(), grants: vec![], password: Default::default() };
        world.apply(Command::ChangeAccess { change });
        for operation in "lock.acquire kv.put topic.create secret.put api-token.create".split(' ') {
            ask(&world, "admin", operation, input(REGISTRY.get(operation).unwrap().spec(), team)).unwrap();
        }
        ask(&world, "admin", "vm.create", json!({ "name": name, "image": name })).unwrap();
    }
    world
}

/// An input that names the objects of `team`.
fn input(spec: &Spec, team: &str) -> Value {
    let wanted = |field: &str| {
        spec.requires(field)
            || field == "cluster"
            || matches!((spec.name, field), ("kv.cas", "revision") | ("beam.trace", "function"))
    };
    let fields = spec.fields().filter(|(field, _)| wanted(field));
    Value::Object(fields.map(|(field, schema)| (field.to_owned(), example(field, schema, team))).collect())
}

fn example(field: &str, schema: &Value, team: &str) -> Value {
    if let Some(choice) = schema.pointer("/enum/0").or(schema.pointer("/oneOf/0/const")) {
        return choice.clone();
    }
    match (field, schema["type"].as_str().or(schema["type"][0].as_str()).unwrap_or_default()) {
        (_, "array") => json!([example(field, &schema["items"], team)]),
        (_, "object") => json!({}),
        (_, "boolean") => json!(false),
        (_, "integer") => json!(if team == "shop-" { 1 } else { 2 }),
        ("file", _) => json!(format!("topics: [name: {team}a]")),
        ("role", _) => json!(format!("viewer:{team}")),
        _ => json!(format!("{team}a")),
    }
}

#[test]
fn changes_need_more_than_a_viewer() {
    for spec in REGISTRY.specs().filter(|spec| !among(WITHOUT_ROLE, spec.name)) {
        assert!(!matches!(spec.guard, Guard::Login | Guard::Public), "{} needs no role", spec.name);
        if spec.idempotency != Idempotency::Read || (spec.route.method != rpc::Method::Get && spec.name != READ_BY_POST)
        {
            let administers = among(ADMINISTRATION, spec.name.split('.').next().unwrap());
            let least = if administers { Role::Admin } else { Role::Operator };
            assert!(spec.permission.role() >= least, "{} must require {least}", spec.name);
        }
    }
}

#[test]
fn every_operation_under_every_role() {
    let mut wrong = Vec::new();
    for spec in REGISTRY.specs().filter(|spec| !among(WITHOUT_ROLE, spec.name)) {
        let mut check = |roles: &str, team: &str, allowed: bool| {
            let (world, input) = (shared_cluster(), input(spec, team));
            let (before, names_bank) = (world.metadata(), input.to_string().contains("bank"));
            let outcome = ask(&world, roles, spec.name, input);
            let leaks = roles.contains(':') && !names_bank && format!("{outcome:?}").contains("bank");
            if is_denied(&outcome) == allowed || leaks || (!allowed && world.metadata().applied != before.applied) {
                wrong.push(format!("{} on {team} as {roles:?}: {outcome:?}", spec.name));
            }
        };
        check("", "shop-", false);
        let lists = spec.idempotency == Idempotency::Read && input(spec, "bank-") == json!({});
        for role in Role::ALL {
            let enough = role >= spec.permission.role();
            let by_prefix = enough && spec.guard != Guard::Everything;
            check(role.as_str(), "bank-", enough);
            check(&format!("{role}:shop-"), "shop-", by_prefix);
            check(&format!("{role}:shop-"), "bank-", by_prefix && (lists || among(NAMELESS, spec.name)));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn there_is_no_way_around_a_prefix() {
    let world = shared_cluster();
    ask(&world, "admin", "user.grant", json!({ "name": "shop-a", "role": "viewer" })).unwrap();
    ask(&world, "admin", "api-token.create", json!({ "name": "shop-b", "role": ["admin"] })).unwrap();
    assert_eq!(ask(&world, "operator:bank-", "lease.grant", json!({ "ttl_s": 9 })).unwrap()["lease"], 3);
    let refused = r#"
        admin:shop- vm.create {"name":"shop-b","image":"bank-a"}
        admin:shop- vm.create {"name":"shop-b","volume":["bank-a:/data:ro"]}
        admin:shop- vm.create {"name":"shop-b","owner":2}
        admin:shop- vm.update {"name":"shop-a","secret":["shop-a=bank-a"]}
        admin:shop- manifest.plan {"file":"vms:\n-\u0020{\"name\":\"shop-a\",\"secret\":\"bank-a\"}"}
        admin:shop- manifest.plan {"file":"{\"users\":[{\"name\":\"shop-b\",\"role\":\"viewer\"}]}"}
        admin:shop- manifest.plan {"file":"{\"acls\":[{\"user\":\"shop-a\"}]}"}
        viewer manifest.export {"with_values":true}
        admin:shop- volume.clone {"name":"bank-a","new_name":"shop-b"}
        admin:shop- volume.clone {"name":"shop-a","new_name":"bank-b"}
        admin:shop- image.pull {"reference":"shop-a","name":"bank-a"}
        admin:shop- topic.consume {"name":"shop-a","group":"bank-a"}
        viewer topic.consume {"name":"shop-a","group":"shop-a","from":"0"}
        admin:shop- group.reset {"name":"shop-a","topic":"bank-a","to":"earliest"}
        admin:shop- kv.delete {"key":"shop","prefix":true}
        admin:shop- kv.put {"key":"shop-b","value":"","lease":3}
        admin:shop- lease.revoke {"lease":3}
        admin:lo kv.delete {"key":"lo","prefix":true}
        admin:lo kv.put {"key":"locks/bank-a/0","value":""}
        operator topic.search {"name":"muster.audit"}
        admin:shop- group.lag {"topic":"bank-a"}
        admin:vm topic.consume {"name":"vm.bank-a.console"}
        admin:muster topic.consume {"name":"muster.events"}
        admin:muster topic.consume {"name":"muster.history"}
        admin:muster topic.consume {"name":"muster.audit"}
        operator topic.consume {"name":"muster.audit"}
        operator topic.configure {"name":"muster.audit","config":{"retention.ms":"1"}}
        admin:shop- user.create {"name":"shop-b","role":["viewer:shop"]}
        admin:shop- user.invite {"name":"shop-b","role":["viewer"]}
        admin:shop- user.revoke {"name":"shop-a","role":"viewer"}
        admin:shop- api-token.create {"name":"shop-c","role":["viewer"]}
        admin:shop- api-token.revoke {"name":"shop-b"}
        admin:shop- user.invite {"name":"shop-a"}
        admin:shop- user.delete {"name":"shop-a"}
        admin:shop- user.password {"name":"shop-a"}
        admin:shop- user.client-config {"name":"shop-a","for":"java"}
        admin:shop- tls.issue {"user":"shop-a"}
        operator user.password {"name":"bank-a"}"#;
    for line in refused.trim().lines() {
        let [roles, operation, input] = line.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{line}") };
        let outcome = ask(&world, roles, operation, serde_json::from_str(input).unwrap());
        assert!(is_denied(&outcome), "{line}: {outcome:?}");
    }
    ask(&world, "operator:bank-", "kv.put", json!({ "key": "bank-b", "value": "", "lease": 3 })).unwrap();
}

#[test]
fn lists_watches_and_hints_show_only_the_own_team() {
    let world = shared_cluster();
    let lists = "vm topic volume image kv lock lease secret user api-token".split(' ');
    let lists = lists.map(|noun| (format!("{noun}.list"), json!({})));
    let others = [("cluster.status".into(), json!({})), ("kv.watch".into(), json!({ "from_revision": 1 }))];
    for (operation, input) in lists.chain(others) {
        let shown = ask(&world, "admin:shop-", &operation, input).unwrap().to_string();
        assert!(shown.contains("shop-a") && !shown.contains("bank"), "{operation}: {shown}");
    }
    let hint = |roles| ask(&world, roles, "vm.inspect", json!({ "name": "tank-a" })).unwrap_err().hint;
    assert_eq!([hint("viewer"), hint("viewer:tank-")], [Some("did you mean `bank-a`?".into()), None]);
    let missing = ask(&world, "admin:shop-", "vm.create", json!({ "name": "shop-b", "image": "shop-b" })).unwrap_err();
    assert!(!format!("{missing:?}").contains("bank"), "{missing:?}");
}

#[test]
fn alerts_name_only_what_a_role_sees() {
    let world = shared_cluster();
    let mut state = metadata::Metadata::clone(&world.metadata());
    for name in ["shop-a", "bank-a"] {
        state.volumes[name].node = NodeId(9);
    }
    Arc::make_mut(&mut state.backups).failed = Some(("cannot save topic bank-a".into(), Wall(0)));
    world.restore(&Arc::new(state));
    let alerts = |role| ask(&world, role, "cluster.status", json!({})).unwrap()["alerts"].to_string();
    assert!(alerts("viewer").contains("volume bank-a is lost") && alerts("viewer").contains("topic bank-a"));
    assert!(alerts("viewer:shop-").contains("volume shop-a is lost") && !alerts("viewer:shop-").contains("bank-a"));
}

#[test]
fn nobody_gives_a_vm_more_than_they_have() {
    let world = shared_cluster();
    let team = |operation, input| ask(&world, "operator:shop-", operation, input);
    for role in ["admin:shop-", "viewer", "operator:sho", "viewer:bank-"] {
        assert!(is_denied(&team("vm.create", json!({ "name": "shop-b", "role": [role] }))), "{role}");
        assert!(is_denied(&team("vm.update", json!({ "name": "shop-a", "role": [role] }))), "{role}");
    }
    team("vm.create", json!({ "name": "shop-b", "role": ["operator:shop-b", "viewer:shop-"] })).unwrap();
    ask(&world, "admin", "vm.update", json!({ "name": "shop-b", "role": ["admin"] })).unwrap();
    assert!(is_denied(&team("vm.update", json!({ "name": "shop-b", "command": ["sh"] }))));
    team("vm.update", json!({ "name": "shop-b", "unset": ["role"] })).unwrap();
}

#[test]
fn an_app_needs_the_right_to_its_ports() {
    let world = shared_cluster();
    let deploy = |roles, name, port| ask(&world, roles, "app.deploy", json!({ "name": name, "publish": [port] }));
    assert!(is_denied(&deploy("operator:shop-", "shop-web", "8080:80")));
    assert!(is_denied(&deploy("operator:shop- operator:port/80/", "shop-web", "8080:80")));
    deploy("operator:shop- operator:port/8080/", "shop-web", "8080:80").unwrap();
    deploy("operator:shop-", "shop-web", "8080:81").unwrap();
    assert!(is_denied(&deploy("operator:shop-", "shop-web", "0.0.0.0:8080:81")));
    assert_eq!(
        deploy("admin", "bank-web", "0.0.0.0:8080:80").unwrap_err().message,
        "port 8080 is published by app shop-web"
    );
    assert_eq!(ask(&world, "viewer:bank-", "app.list", json!({})).unwrap()["apps"], json!([]));
}

#[test]
fn an_app_needs_the_right_to_its_hosts() {
    let world = shared_cluster();
    let deploy = |input| ask(&world, "operator:shop- operator:host/com.example.", "app.deploy", input);
    for host in ["example.org", "example2.com", "example.com.evil.org"] {
        assert!(is_denied(&deploy(json!({ "name": "shop-web", "host": [host] }))), "{host}");
    }
    deploy(json!({ "name": "shop-web", "host": ["example.com", "www.example.com/a"] })).unwrap();
    assert!(is_denied(&deploy(json!({ "name": "shop-web", "tls": "secret:bank-a" }))));
    assert_eq!(
        deploy(json!({ "name": "shop-web", "tls": "secret:shop-a" })).unwrap_err().code,
        ErrorCode::InvalidArgument
    );
    assert_eq!(
        deploy(json!({ "name": "shop-b", "host": ["Example.com/"] })).unwrap_err().message,
        "example.com leads to app shop-web"
    );
}

#[test]
fn the_right_to_a_path_does_not_choose_the_hosts_certificate() {
    let input = json!({ "name": "shop-web", "host": ["example.com/a"], "tls": "secret:shop-pem" });
    assert!(is_denied(&ask(&two_teams(), "operator:shop- operator:host/com.example./a/", "app.deploy", input)));
}

#[test]
fn a_job_needs_the_rights_to_all_that_it_uses() {
    let world = World::new(1);
    for name in ["shop-in", "bank-in"] {
        world.value("topic.create", json!({ "name": name })).unwrap();
    }
    let create = |mut input: Value| {
        input["name"] = "shop-copy".into();
        input["command"] = json!(["cat"]);
        ask(&world, "operator:shop-", "job.create", input)
    };
    for input in [
        json!({ "each": "bank-in" }),
        json!({ "each": "shop-in", "output_topic": "bank-in" }),
        json!({ "each": "shop-in", "dead_letters": "bank-x" }),
        json!({ "after": ["bank-close"] }),
        json!({ "priority": 1 }),
        json!({ "role": ["admin"] }),
        json!({ "template": "bank-warm" }),
    ] {
        assert!(is_denied(&create(input.clone())), "{input}");
    }
    create(json!({ "each": "shop-in" })).unwrap();
    assert_eq!(ask(&world, "viewer:bank-", "job.list", json!({})).unwrap()["jobs"], json!([]));
    world.value("job.create", json!({ "name": "shop-root", "role": ["admin"], "command": ["true"] })).unwrap();
    assert!(is_denied(&ask(
        &world,
        "operator:shop-",
        "job.run",
        json!({ "name": "shop-root", "env": ["LD_PRELOAD=x"] })
    )));
    let letters = json!({ "name": "shop-pool", "config": { "errors.deadletterqueue.topic.name": "bank-in" } });
    assert!(is_denied(&ask(&world, "operator:shop-", "group.configure", letters)));
}

#[test]
fn only_the_ports_of_the_entrance_need_a_right() {
    let world = shared_cluster();
    for (operation, name) in [("vm.create", "shop-new"), ("vm.update", "shop-a"), ("job.create", "shop-job")] {
        let publish = |roles, port: &str| {
            ask(&world, roles, operation, json!({ "name": name, "publish": [port], "command": ["true"] }))
        };
        assert!(is_denied(&publish("operator:shop-", "443:80")), "{operation}");
        assert!(!is_denied(&publish("operator:shop-", "8080:80")), "{operation}");
        assert!(!is_denied(&publish("operator:shop- operator:port/443/", "443:80")), "{operation}");
    }
}
