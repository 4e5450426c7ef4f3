//! Settings, restarts, updates and placement, through the operations and the real tables.

use std::sync::Arc;

use base::{Millis, NodeId};
use compute::{VmRecord, VmReport, VmReportEvent};
use metadata::{Command, CommandResult};
use ports::Core;
use serde_json::{Value, json};

use crate::testing::{Mood, World};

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
        ("egress", json!(["10.0.0.1:9092"])),
        ("egress", json!(["example.org,node1:7400-7401/tcp"])),
        ("egress", json!(["localhost:80"])),
        ("egress", json!(["10.0.2.2"])),
        ("egress", json!(["240.0.0.0/8"])),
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

/// The end of `vm wait web`, or the message with which it fails.
fn wait(world: &Arc<World>, until: &str) -> Result<Value, String> {
    let mut steps = world.items("vm.wait", json!({ "name": "web", "until": until, "timeout_s": 9 })).unwrap();
    steps.pop().unwrap().map_err(|error| error.message)
}

#[test]
fn egress_rules_that_open_something_are_accepted() {
    running(json!({ "egress": ["10.0.0.1", "10.0.0.1:9092-9093", "10.0.0.9:9092", "10.0.0.0/24:9092", "*:9092"] }));
}

#[test]
fn nothing_on_an_unreachable_node_looks_well() {
    let world = World::new(2);
    world.value("vm.create", json!({ "name": "web", "health_cmd": "true" })).unwrap();
    world.vm_events("web", 2, &[VmReportEvent::Ready, VmReportEvent::Health { healthy: true, detail: String::new() }]);
    // The call waits in vain for the node's report.
    world.value("volume.create", json!({ "name": "data", "size": "1G", "node": "node2" })).unwrap_err();
    let task = Core::metadata(&*world).volumes["data"].task.as_ref().unwrap().id;
    world.apply(Command::FinishVolumeTask { name: "data".into(), task, failure: None });
    for (mood, is_up) in [(Mood::Hangs, false), (Mood::Fails("refused"), false), (Mood::Ready, true)] {
        world.mood(2, mood);
        for (operation, input, pointer) in [
            ("vm.list", json!({}), "/vms/0"),
            ("cluster.status", json!({}), "/vms/0"),
            ("vm.inspect", json!({ "name": "web" }), ""),
            ("vm.explain", json!({ "name": "web" }), "/vm"),
            ("vm.start", json!({ "name": "web" }), ""),
        ] {
            let answer = world.value(operation, input.clone()).unwrap();
            let vm = answer.pointer(pointer).unwrap();
            assert_eq!(
                [vm["phase"] == "Running", vm["state"] == "Running", vm["health"] == "healthy"],
                [true, is_up, is_up]
            );
            assert_eq!(world.shown(operation, input).contains("Running"), is_up, "{operation}");
        }
        for until in ["running", "healthy", "stable"] {
            assert_eq!(wait(&world, until).is_ok(), is_up, "{until}");
        }
        let state = if is_up { "ready" } else { "unreachable" };
        assert_eq!(world.value("volume.list", json!({})).unwrap()["volumes"][0]["state"], state);
        assert_eq!(world.value("volume.inspect", json!({ "name": "data" })).unwrap()["state"], state);
        assert_eq!(world.items("volume.wait", json!({ "name": "data" })).is_ok(), is_up);
    }
}

#[test]
fn a_stable_vm_has_run_for_a_while_and_is_healthy() {
    let world = running(json!({ "health_cmd": "true" }));
    assert_eq!(wait(&world, "stable").unwrap_err(), "after 9 s VM web is Running");
    report(&world, VmReportEvent::Health { healthy: true, detail: String::new() });
    assert_eq!(wait(&world, "stable").unwrap()["elapsed_ms"], 5_000);
    finish(&world, 3);
    assert_eq!(wait(&world, "stable").unwrap_err(), "VM web failed and is restarted: exit code 3");
}

#[test]
fn a_rollback_skips_updates_that_did_not_work() {
    let world = running(json!({ "command": ["first"] }));
    let roll_back = || world.value("vm.rollback", json!({ "name": "web" }));
    assert!(roll_back().unwrap_err().message.contains("no earlier settings"));
    for command in ["good", "bad", "worse"] {
        world.value("vm.update", json!({ "name": "web", "command": [command] })).unwrap();
        report(&world, VmReportEvent::Stopped);
        if command != "good" {
            finish(&world, 1);
        }
        report(&world, VmReportEvent::Ready);
        world.pass(Millis(6_000));
    }
    for changed in [true, false] {
        assert_eq!(roll_back().unwrap()["changed"], changed);
        assert_eq!(web(&world).spec.options.unwrap().program.command, ["good"]);
    }
}

#[test]
fn a_start_that_fails_is_tried_on_each_node_that_fits() {
    for (mut settings, expected) in [
        (json!({}), &[2, 3, 1][..]),
        (json!({ "node": "node3" }), &[3]),
        (json!({ "node_label": { "zone": "a" } }), &[2, 1, 2]),
    ] {
        let world = running(json!({}));
        settings["name"] = "other".into();
        world.value("vm.create", settings).unwrap();
        for node in expected {
            let state = Core::metadata(&*world);
            let vm = state.vm("other").unwrap();
            let placed = compute::place(&state.vm_demand(vm, &vm.spec), &state.vm_hosts(None, |_| true));
            assert!(matches!(placed, compute::Placement::On { node: chosen, .. } if chosen.0 == *node), "{placed:?}");
            world.vm_events("other", *node, &[VmReportEvent::Failed { reason: format!("cause {node}") }]);
        }
        let vm = world.value("vm.inspect", json!({ "name": "other" })).unwrap();
        let is_told = |node| vm["reason"].to_string().contains(&format!("cause {node}"));
        assert!(vm["phase"] == "Failed" && expected.iter().all(is_told), "{vm}");
    }
}

fn update(world: &Arc<World>, mut settings: Value) -> Value {
    settings["name"] = "web".into();
    world.value("vm.update", settings).unwrap()
}

#[test]
fn an_exit_with_0_is_stable_only_without_a_restart() {
    for (restart, expected) in [("on-failure", None), ("always", Some("VM web ended and is restarted: exit code 0"))] {
        let world = running(json!({ "restart": restart }));
        let waiting = world.output("vm.wait", json!({ "name": "web", "until": "stable" }));
        let Ok(rpc::Output::Stream(steps)) = waiting else { panic!("vm.wait streams") };
        let mut steps = futures::executor::block_on_stream(steps);
        steps.next().unwrap().unwrap();
        finish(&world, 0);
        assert_eq!(steps.last().unwrap().err().map(|error| error.message).as_deref(), expected);
    }
}

#[test]
fn a_stopped_version_is_kept_only_if_it_worked() {
    for (healthy, ran_ms, exits, kept) in [
        (None, 6_000, false, "first"),
        (Some(false), 6_000, false, "first"),
        (Some(true), 1_000, false, "first"),
        (Some(true), 6_000, false, "second"),
        (None, 1_000, true, "first"),
        (Some(true), 1_000, true, "second"),
    ] {
        let world = running(json!({ "command": ["first"], "health_cmd": "true" }));
        update(&world, json!({ "command": ["second"] }));
        report(&world, VmReportEvent::Stopped);
        report(&world, VmReportEvent::Ready);
        if let Some(healthy) = healthy {
            report(&world, VmReportEvent::Health { healthy, detail: String::new() });
        }
        world.pass(Millis(ran_ms));
        if !exits {
            world.value("vm.stop", json!({ "name": "web" })).unwrap();
        }
        finish(&world, 0);
        update(&world, json!({ "command": ["never started"] }));
        update(&world, json!({ "command": ["last"] }));
        world.value("vm.rollback", json!({ "name": "web" })).unwrap();
        assert_eq!(web(&world).spec.options.unwrap().program.command, [kept], "{healthy:?}, {ran_ms} ms, {exits}");
    }
}

#[test]
fn forgotten_settings_leave_the_state() {
    for at_once in [true, false] {
        let world = running(json!({ "env": ["A=hunter2"], "files": [{ "path": "/a", "content": "hunter2" }] }));
        let is_stored = || Core::metadata(&*world).encode().windows(7).any(|bytes| bytes == b"hunter2");
        update(&world, json!({ "unset": ["env:A", "file:/a"], "forget_previous": at_once }));
        assert_eq!(is_stored(), !at_once);
        report(&world, VmReportEvent::Stopped);
        report(&world, VmReportEvent::Ready);
        let vm = update(&world, json!({ "forget_previous": true }));
        assert!(!is_stored() && vm["changed"] == !at_once && vm["phase"] == "Running", "{vm}");
        assert!(Command::ForgetPreviousVmSpec { vm: web(&world).id }.erases(&CommandResult::Done));
    }
}

#[test]
fn a_guest_that_did_not_power_off_fails_the_wait() {
    for (operation, until, told) in [
        ("vm.stop", "stopped", "stopped, but its guest did not power off: its disks"),
        ("vm.delete", "gone", "deleted, but its guest did not power off: volume data"),
    ] {
        let world = World::new(1);
        for name in ["data", "shared"] {
            let change = compute::VolumeChange::Create { node: NodeId(1), size_mib: 16, owner: None, replicas: None };
            world.apply(Command::ChangeVolume { name: name.into(), change });
            let task = Core::metadata(&*world).volumes[name].id;
            world.apply(Command::FinishVolumeTask { name: name.into(), task, failure: None });
        }
        let create =
            || world.value("vm.create", json!({ "name": "web", "volume": ["data:/a", "shared:/b:ro"] })).unwrap();
        let remove = || {
            let VmRecord { id: vm, epoch, incarnation, .. } = web(&world);
            world.apply(Command::DeleteVm { name: "web".into() });
            let report = VmReport { vm, epoch, incarnation, event: VmReportEvent::Removed };
            world.apply(Command::ReportVm { node: NodeId(1), report });
        };
        let marked =
            || [0, 1].map(|row| world.value("volume.list", json!({})).unwrap()["volumes"][row]["reason"] != "");
        create();
        world.vm_events("web", 1, &[VmReportEvent::Ready]);
        world.value(operation, json!({ "name": "web" })).unwrap();
        report(&world, VmReportEvent::Exited { reason: compute::UNCLEAN_SHUTDOWN.into() });
        if until == "gone" {
            remove();
        }
        assert_eq!(wait(&world, until).unwrap_err(), format!("VM web is {told} may lack data that was not synced"));
        assert!(Core::metadata(&*world).outbox.values().any(|event| event.json.contains("vm.unclean_shutdown")));

        // A later deletion loses nothing, but the volume stays marked until it has a writer again.
        if until == "gone" {
            create();
        }
        remove();
        wait(&world, "gone").unwrap();
        assert_eq!(marked(), [true, false]);
        create();
        world.vm_events("web", 1, &[VmReportEvent::Ready]);
        assert_eq!(marked(), [false, false]);
    }
}

#[test]
fn an_update_marks_the_volume_that_the_old_guest_had() {
    let world = World::new(1);
    let mut member = Core::metadata(&*world).nodes[&NodeId(1)].member.clone();
    member.capabilities.hypervisors = vec!["qemu".into()];
    world.apply(Command::UpdateNode { member });
    for name in ["new", "old"] {
        let change = compute::VolumeChange::Create { node: NodeId(1), size_mib: 16, owner: None, replicas: None };
        world.apply(Command::ChangeVolume { name: name.into(), change });
        let task = Core::metadata(&*world).volumes[name].id;
        world.apply(Command::FinishVolumeTask { name: name.into(), task, failure: None });
    }
    world.value("vm.create", json!({ "name": "web", "volume": ["old:/a"] })).unwrap();
    world.vm_events("web", 1, &[VmReportEvent::Ready]);
    world.value("vm.update", json!({ "name": "web", "volume": ["new:/a"] })).unwrap();
    report(&world, VmReportEvent::Exited { reason: compute::UNCLEAN_SHUTDOWN.into() });
    let marked = ["new", "old"].map(|name| Core::metadata(&*world).volumes[name].unclean.is_some());
    assert_eq!(marked, [false, true]);
}

#[test]
fn a_vm_with_a_lease_is_unknown_without_a_majority() {
    for (failover, state) in [("yes", "Unknown"), ("no", "Running")] {
        let world = running(json!({ "failover": failover }));
        world.mood(1, Mood::Joining("no leader is known"));
        world.mood(2, Mood::Fails("connection refused"));
        world.mood(3, Mood::Fails("connection refused"));
        for (operation, input) in [("vm.list", json!({ "stale": true })), ("cluster.status", json!({}))] {
            assert_eq!(world.value(operation, input).unwrap()["vms"][0]["state"], state, "{operation}");
        }
    }
}

#[test]
fn new_egress_rules_restart_only_a_guest_that_cannot_take_them() {
    let world = running(json!({}));
    let vm = update(&world, json!({ "egress": ["none"] }));
    // The test plays no network, so nothing confirms the rules.
    assert!(vm["phase"] == "Running" && vm["warnings"].to_string().contains("has not confirmed"), "{vm}");
    let mut metadata = (*Core::metadata(&*world)).clone();
    metadata.vms[&web(&world).id].service.as_mut().unwrap().takes_egress_changes = None;
    world.restore(&metadata);
    assert_eq!(update(&world, json!({ "egress": ["all"] }))["phase"], "Stopping");
}
