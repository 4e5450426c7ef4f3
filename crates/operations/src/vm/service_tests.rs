//! Settings, restarts, updates and placement, through the operations and the real tables.

use std::sync::Arc;

use base::NodeId;
use compute::{VmRecord, VmReport, VmReportEvent};
use metadata::{Command, CommandResult};
use serde_json::{Value, json};

use crate::Core;
use crate::testing::World;

/// Three hosts of 2048 MiB, the first two in zone `a`, and `web` running on the first.
fn running(mut settings: Value) -> Arc<World> {
    let world = World::new(3);
    for (record, zone) in Core::metadata(&*world).nodes.values().zip(["a", "a", "b"]) {
        let mut member = record.member.clone();
        member.capabilities.hypervisors = vec!["qemu".into()];
        member.labels.insert("zone".into(), zone.into());
        world.apply(Command::UpdateNode { member });
    }
    settings["name"] = "web".into();
    world.value("vm.create", settings).unwrap();
    world.vm_events("web", 1, &[VmReportEvent::Ready]);
    world
}

fn web(world: &World) -> VmRecord {
    Core::metadata(world).vm("web").unwrap().clone()
}

fn report(world: &Arc<World>, event: VmReportEvent) -> Value {
    let VmRecord { id: vm, epoch, incarnation, .. } = web(world);
    world.apply(Command::ReportVm { node: NodeId(1), report: VmReport { vm, epoch, incarnation, event } });
    world.value("vm.inspect", json!({ "name": "web" })).unwrap()
}

fn finish(world: &Arc<World>, code: i32) -> Value {
    report(world, VmReportEvent::Finished { code, reason: String::new() })
}

#[test]
fn the_restart_policy_decides_what_follows_an_exit() {
    for (restart, phases) in [
        ("on-failure", ["Stopped", "Restarting"]),
        ("always", ["Restarting", "Restarting"]),
        ("never", ["Stopped", "Failed"]),
    ] {
        for (code, phase) in [0, 3].into_iter().zip(phases) {
            let vm = finish(&running(json!({ "restart": restart })), code);
            assert!(vm["phase"] == phase && vm["exit_code"] == code, "{restart}: {vm}");
        }
    }
}

#[test]
fn pauses_grow_and_only_always_never_gives_up() {
    for (restart, last) in [("on-failure", "Failed"), ("always", "Restarting")] {
        let world = running(json!({ "restart": restart }));
        for seconds in [0, 1, 2, 4, 8, 16, 32, 60, 60, 60] {
            finish(&world, 1);
            assert_eq!(web(&world).restart_pause().0, seconds * 1_000);
        }
        assert_eq!(finish(&world, 1)["phase"], last);
    }
}

#[test]
fn an_update_disturbs_no_more_than_it_must() {
    let world = running(json!({ "env": ["A=hunter2", "B=2"] }));
    let update = |mut settings: Value| {
        settings["name"] = "web".into();
        world.value("vm.update", settings)
    };
    assert_eq!(update(json!({ "env": ["A=hunter2"] })).unwrap()["changed"], false);
    assert!(update(json!({ "memory_mib": 2_000 })).unwrap_err().message.contains("is unchanged"));
    assert_eq!(update(json!({ "restart": "always" })).unwrap()["phase"], "Running");

    let start = web(&world).start_id();
    update(json!({ "env": ["C=3"], "unset": ["env:B"], "failover": "no" })).unwrap();
    let vm = finish(&world, 143);
    assert!(vm["phase"] == "Starting" && vm["epoch"] == 1 && !vm.to_string().contains("hunter2"), "{vm}");
    assert_eq!(vm["settings"]["env"], json!(["A", "C"]));
    for start in [start, web(&world).start_id()] {
        assert!(matches!(world.apply(Command::ExpireVm { start }), CommandResult::Refused { .. }));
    }

    update(json!({ "node_label": { "zone": "b" } })).unwrap();
    assert_eq!(report(&world, VmReportEvent::Stopped)["phase"], "Pending");
}

#[test]
fn each_node_is_explained() {
    for (mut settings, line) in [
        (json!({ "publish": ["0.0.0.0:8080:1"] }), "node1 no port 8080 is published by VM web"),
        (json!({ "node_label": { "zone": "b" } }), "node2 no lacks the label zone=b"),
        (json!({ "memory_mib": 1_792 }), "node2 no 1792 MiB free, 1870 MiB needed with its hypervisor"),
        (json!({}), "node1 possible 1599 MiB of 2048 MiB free; 193 MiB needed node2 next"),
        (json!({ "spread": "front" }), "node3 next"),
    ] {
        let world = running(json!({ "publish": ["8080:80"], "spread": "front" }));
        settings["name"] = "other".into();
        world.value("vm.create", settings).unwrap();
        let shown = world.shown("vm.explain", json!({ "name": "other" }));
        assert!(shown.split_whitespace().collect::<Vec<_>>().join(" ").contains(line), "{shown}");
    }
}

#[test]
fn wrong_settings_are_refused_by_name() {
    let world = World::new(1);
    for (field, value) in [
        ("env", json!(["=1"])),
        ("command", json!(["a\0"])),
        ("workdir", json!("here")),
        ("stop_signal", json!("SIGNO")),
        ("health_interval", json!("5")),
        ("files", json!([{ "path": "/a/../b", "content": "" }])),
        ("files", json!([{ "path": "/a", "content": "", "mode": "9" }])),
        ("publish", json!(["70000:80"])),
        ("volume", json!(["/home:/home"])),
        ("keep_root", json!(true)),
        ("io_rate", json!("1K")),
        ("cloud_init", json!("#cloud-config")),
    ] {
        let error = world.value("vm.create", json!({ "name": "web", field: value })).unwrap_err();
        assert!(error.message.starts_with(&format!("`{field}")), "{error:?}");
    }
    let large = json!({ "name": "web", "files": [{ "path": "/a", "content": "x".repeat(256 << 10) }] });
    assert_eq!(world.value("vm.create", large).unwrap_err().code, base::ErrorCode::TooLarge);
}
