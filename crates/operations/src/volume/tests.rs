//! The rules of volumes, with the test in the place of their node.

use std::sync::Arc;

use base::{ErrorCode, NodeId};
use compute::{VolumeChange, VolumeStep};
use metadata::{Command, CommandResult, Metadata};
use ports::Core;
use serde_json::{Value, json};

use crate::testing::World;

fn ask(world: &World, name: &str, change: VolumeChange) -> Result<u64, String> {
    match world.apply(Command::ChangeVolume { name: name.into(), change }) {
        CommandResult::VolumeTask { task } => Ok(task),
        refusal => Err(format!("{refusal:?}")),
    }
}

fn finish(world: &World, name: &str, task: u64) {
    world.apply(Command::FinishVolumeTask { name: name.into(), task, failure: None });
}

/// Volume `a` with the snapshot `old` on node1, volume `b` on node2.
fn world() -> Arc<World> {
    let world = World::new(2);
    let create = |node| VolumeChange::Create { node: NodeId(node), size_mib: 64, owner: None, replicas: None };
    for (name, change) in [("a", create(1)), ("b", create(2)), ("a", VolumeChange::Snapshot("old".into()))] {
        finish(&world, name, ask(&world, name, change).unwrap());
    }
    world
}

fn inspect(world: &Arc<World>, name: &str) -> Value {
    world.value("volume.inspect", json!({ "name": name })).unwrap()
}

#[track_caller]
fn refused<T: std::fmt::Debug, E: std::fmt::Debug>(outcome: Result<T, E>, why: &str) {
    let error = format!("{:?}", outcome.unwrap_err());
    assert!(error.contains(why), "{error}");
}

#[test]
fn bad_input_changes_nothing() {
    let world = world();
    let before = Core::metadata(&*world).volumes.clone();
    for (verb, input, why) in [
        ("create", json!({ "name": "../x", "node": "1" }), "is not a volume name"),
        ("create", json!({ "name": "a", "node": "1" }), "exists already"),
        ("create", json!({ "name": "x", "size": "10" }), "with a unit"),
        ("create", json!({ "name": "x", "size": "1K", "node": "1" }), "16 MiB to 15 TiB"),
        ("grow", json!({ "name": "a", "size": "16T" }), "16 MiB to 15 TiB"),
        ("grow", json!({ "name": "a", "size": "32M" }), "cannot shrink"),
        ("snapshot", json!({ "name": "a", "snapshot": "old" }), "already"),
        ("snapshot", json!({ "name": "a", "snapshot": "a/b" }), "is not a snapshot name"),
        ("snapshot", json!({ "name": "a", "snapshot": "muster-backup" }), "backups use the name"),
        ("restore", json!({ "name": "b", "snapshot": "old" }), "has no snapshot"),
        ("clone", json!({ "name": "a", "new_name": "b" }), "exists already"),
        ("delete", json!({ "name": "x" }), "there is no volume"),
    ] {
        refused(world.output(&format!("volume.{verb}"), input).map(drop), why);
    }
    assert_eq!(Core::metadata(&*world).volumes, before);
}

#[test]
fn only_the_report_of_the_current_task_counts() {
    let world = world();
    refused(world.value("volume.grow", json!({ "name": "a", "size": "1G" })), "node1 has not finished yet");
    let state = Core::metadata(&*world);
    assert_eq!(Metadata::decode(&state.encode()).unwrap().volumes, state.volumes);
    let task = state.volumes["a"].task.as_ref().unwrap().id;
    finish(&world, "a", task - 1);
    refused(ask(&world, "a", VolumeChange::Delete), "busy (growing)");
    let failure = Some((ErrorCode::DiskFull, "no room".into()));
    world.apply(Command::FinishVolumeTask { name: "a".into(), task, failure });
    finish(&world, "a", task);
    assert_eq!(inspect(&world, "a")["size_mib"], 64);
    refused(world.items("volume.wait", json!({ "name": "a" })).unwrap().remove(0), "no room");

    let task = ask(&world, "c", VolumeChange::Clone { source: "a".into(), snapshot: Some("old".into()) }).unwrap();
    refused(ask(&world, "a", VolumeChange::DeleteSnapshot("old".into())), "is being cloned");
    refused(world.value("vm.create", json!({ "name": "x", "volume": ["c:/c"] })), "busy (cloning)");
    finish(&world, "c", task);
    finish(&world, "a", ask(&world, "a", VolumeChange::Delete).unwrap());
    assert_eq!(Core::metadata(&*world).volumes.keys().collect::<Vec<_>>(), ["b", "c"]);
}

#[test]
fn a_volume_has_one_writer_or_many_readers() {
    let world = world();
    let create = |name: &str, volumes: &[&str]| world.value("vm.create", json!({ "name": name, "volume": volumes }));
    refused(create("x", &["a:/a", "b:/b"]), "volume b is on node2");
    refused(create("x", &["c:/a"]), "there is no volume c");
    refused(create("x", &["a:/a", "a:/b"]), "a different volume");
    refused(create("x", &["a:/a"; 9]), "at most 8");
    create("writer", &["a:/a"]).unwrap();
    refused(create("x", &["a:/a:ro"]), "attached to VM writer");
    refused(ask(&world, "a", VolumeChange::Delete), "attached to VM writer");
    world.value("vm.delete", json!({ "name": "writer" })).unwrap();
    create("one", &["a:/a:ro"]).unwrap();
    create("two", &["a:/a:ro"]).unwrap();
    refused(world.value("vm.update", json!({ "name": "two", "volume": ["a:/a"] })), "attached to VM one");
    assert_eq!(inspect(&world, "a")["vms"], json!(["one", "two"]));
}

#[test]
fn restoring_and_running_exclude_each_other() {
    let world = world();
    let restore = || ask(&world, "a", VolumeChange::Restore("old".into()));
    world.value("vm.create", json!({ "name": "db", "volume": ["a:/a"] })).unwrap();
    refused(restore(), "stop VM db first");
    world.value("vm.stop", json!({ "name": "db" })).unwrap();
    let task = restore().unwrap();
    refused(world.value("vm.start", json!({ "name": "db" })), "busy (restoring)");
    finish(&world, "a", task);
    world.value("vm.start", json!({ "name": "db" })).unwrap();
}

#[test]
fn a_node_cannot_leave_with_volumes_and_loses_them_if_removed() {
    let world = world();
    refused(world.value("node.leave", json!({ "node": "node2", "force": true })), "has volumes, such as b");
    ask(&world, "b", VolumeChange::Grow(128)).unwrap();
    world.value("node.remove", json!({ "node": "node2", "force": true })).unwrap();
    assert_eq!(inspect(&world, "b")["state"], "lost");
    refused(world.value("vm.create", json!({ "name": "x", "volume": ["b:/b"] })), "is lost");
    world.value("volume.delete", json!({ "name": "b" })).unwrap();
    assert!(!Core::metadata(&*world).volumes.contains_key("b"));
}

/// Does what the worker of a task that copies does, and returns the id of its draft.
fn draft(world: &World, name: &str, task: u64) -> u64 {
    let step = VolumeStep::Draft(Core::metadata(world).volumes[name].worker());
    world.apply(Command::AdvanceVolumeTask { name: name.into(), task, step });
    Core::metadata(world).applied
}

fn adopt(world: &World, name: &str, task: u64, draft: u64) -> CommandResult {
    world.apply(Command::AdvanceVolumeTask { name: name.into(), task, step: VolumeStep::Adopt(draft) })
}

#[test]
fn only_the_last_attempt_of_a_conversion_counts() {
    let world = world();
    let groups = || Core::metadata(&*world).partitions.keys().filter(|group| group.is_volume()).count();
    refused(ask(&world, "a", VolumeChange::Convert { replicas: 3, node: NodeId(1) }), "3 replicas need 3 nodes");
    let task = ask(&world, "a", VolumeChange::Convert { replicas: 2, node: NodeId(1) }).unwrap();
    let [first, second] = [(); 2].map(|()| draft(&world, "a", task));
    assert_eq!(groups(), 2, "one for the volume, and one for its snapshot");
    assert!(matches!(adopt(&world, "a", task, first), CommandResult::Refused { .. }));
    assert_eq!(inspect(&world, "a")["state"], "moving");
    adopt(&world, "a", task, second);
    assert_eq!(inspect(&world, "a")["nodes"], json!(["node1", "node2"]));
    assert!(Core::metadata(&*world).volumes_on(NodeId(1)).map(|it| it.is_leftover()).eq([true]));
    ask(&world, "a", VolumeChange::Delete).unwrap();
    assert_eq!(groups(), 0);
}

#[test]
fn a_replicated_volume_shows_what_it_lacks() {
    let world = World::new(3);
    let task = ask(&world, "a", VolumeChange::Create { node: NodeId(1), size_mib: 64, owner: None, replicas: Some(3) })
        .unwrap();
    adopt(&world, "a", task, draft(&world, "a", task));
    assert_eq!(inspect(&world, "a")["state"], "ready");
    refused(world.items("volume.update", json!({ "name": "a", "node": "2" })), "only for a local volume");
    refused(
        world.value("volume.create", json!({ "name": "b", "node": "2", "replicas": 3 })),
        "only for a local volume",
    );
    refused(world.value("node.leave", json!({ "node": "3" })), "would have fewer than 3 replicas");
    for (node, state) in [(3, "degraded"), (2, "stalled")] {
        world.mood(node, crate::testing::Mood::Fails("it is down"));
        let volume = inspect(&world, "a");
        assert_eq!([&volume["state"], &volume["copies"][node as usize - 1]["state"]], [state, "unreachable"]);
        refused(
            world.items("volume.update", json!({ "name": "a", "replicas": 1, "node": "3" })),
            "node3 does not answer",
        );
    }
}

#[test]
fn a_snapshot_without_a_majority_is_named_in_the_place_of_its_volume() {
    let world = World::new(5);
    let create = VolumeChange::Create { node: NodeId(1), size_mib: 64, owner: None, replicas: Some(3) };
    for change in [create, VolumeChange::Snapshot("old".into())] {
        let task = ask(&world, "a", change).unwrap();
        adopt(&world, "a", task, draft(&world, "a", task));
    }
    // Release 0.4.0 has placed snapshots like this.
    let mut state = Metadata::clone(&Core::metadata(&*world));
    let groups = Vec::from_iter(state.volumes["a"].groups());
    for (group, nodes) in groups.into_iter().zip([[1, 2, 3], [1, 4, 5]]) {
        for (replica, node) in state.partitions[&group].replicas.iter_mut().zip(nodes) {
            replica.node = NodeId(node);
        }
    }
    world.restore(&state);
    for node in [4, 5] {
        world.mood(node, crate::testing::Mood::Fails("it is down"));
    }
    let shown = world.shown("volume.inspect", json!({ "name": "a" }));
    assert!(shown.contains("its snapshot old cannot be read without node4, node5"), "{shown}");
    for node in [4, 5] {
        world.apply(Command::RemoveNode { node: NodeId(node), dead: true, successor: None });
    }
    let reason = crate::node::kept_by(&Core::metadata(&*world), NodeId(4)).unwrap();
    assert!(reason.starts_with("snapshot old of") && reason.contains("--allow-data-loss"), "{reason}");
}

#[test]
fn the_volumes_of_one_vm_leave_a_node_together_or_not_at_all() {
    let world = world();
    finish(&world, "c", ask(&world, "c", VolumeChange::Clone { source: "a".into(), snapshot: None }).unwrap());
    world
        .value("vm.create", json!({ "name": "db", "volume": ["a:/a", "c:/c"], "node_label": { "ssd": "yes" } }))
        .unwrap();
    let plan = || super::evacuation::plan(&Core::metadata(&*world), NodeId(1), &[NodeId(2)], Default::default());
    assert_eq!(plan().1[0], "volume a stays: VM db fits on no other node");
    world.value("vm.stop", json!({ "name": "db" })).unwrap();
    let task = ask(&world, "c", VolumeChange::Grow(128)).unwrap();
    assert!(plan().0.is_empty() && plan().1[0].starts_with("volume a stays: volume c is busy"), "{:?}", plan());
    finish(&world, "c", task);
    assert_eq!(plan().0.len(), 2);
    let state = Core::metadata(&*world);
    let used = state.volumes.values().map(|volume| (volume.id, 100 << 20)).collect();
    let space = super::evacuation::Space { free: [(NodeId(2), 200 << 20)].into(), used };
    let (moves, refusals) = super::evacuation::plan(&state, NodeId(1), &[NodeId(2)], space);
    assert!(moves.is_empty() && refusals[0].contains("node2 has 200 MiB free"), "{refusals:?}");
}
