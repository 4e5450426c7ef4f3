//! Jobs against the cluster's tables. The tests play the planner and the node.

use std::sync::Arc;

use compute::VmReportEvent;
use ports::Core;
use serde_json::{Value, json};

use crate::testing::World;

fn one_host() -> Arc<World> {
    let world = World::new(1);
    let mut member = world.metadata().nodes[&base::NodeId(1)].member.clone();
    member.capabilities.hypervisors = vec!["qemu".into()];
    member.capabilities.memory_mib = 12 << 10;
    world.apply(metadata::Command::UpdateNode { member });
    world
}

fn create(world: &Arc<World>, name: &str, mut settings: Value) -> Result<Value, rpc::OpError> {
    settings["name"] = name.into();
    settings["command"] = json!(["true"]);
    world.value("job.create", settings)
}

fn run(world: &Arc<World>, name: &str, settings: Value) {
    create(world, name, settings).unwrap();
    world.value("job.run", json!({ "name": name })).unwrap();
}

/// Returns the jobs that have VMs afterwards.
fn admit(world: &World) -> Vec<String> {
    for command in world.metadata().admit_runs(|_| true).commands {
        world.apply(command);
    }
    world.metadata().vms.values().map(|vm| vm.console_name().to_owned()).collect()
}

fn finish_oldest(world: &World, code: i32) {
    let base::StartId { vm, epoch, incarnation } = world.metadata().vms.values().next().unwrap().start_id();
    for event in [VmReportEvent::Finished { code, reason: String::new() }, VmReportEvent::Removed] {
        world.apply(metadata::Command::ReportVm {
            node: base::NodeId(1),
            report: compute::VmReport { vm, epoch, incarnation, event },
        });
    }
}

fn shows(world: &Arc<World>, name: &str, text: &str) {
    let shown = world.shown("job.runs", json!({ "name": name }));
    assert!(shown.contains(text), "{shown}");
}

#[test]
fn a_large_urgent_run_is_not_starved_by_small_ones() {
    let world = one_host();
    let mib = world.metadata().vm_hosts(None, |_| true)[0].memory_mib;
    run(&world, "impossible", json!({ "memory_mib": 2 * mib, "priority": 9 }));
    run(&world, "small", json!({ "memory_mib": mib / 3, "count": 9, "parallel": 9 }));
    assert_eq!(admit(&world), ["small", "small"]);
    run(&world, "large", json!({ "memory_mib": 2 * mib / 3, "priority": 1 }));
    finish_oldest(&world, 0);
    assert_eq!(admit(&world), ["small"]);
    shows(&world, "small", "is reserved for a run with a higher priority");
    shows(&world, "large", "MiB needed");
    finish_oldest(&world, 0);
    assert_eq!(admit(&world), ["large"]);
}

#[test]
fn a_run_waits_for_the_job_before_it() {
    for (code, next, text) in [(0, vec!["load"], "running"), (3, vec![], "run 1 of job fetch did not succeed")] {
        let world = one_host();
        run(&world, "load", json!({ "after": ["fetch"] }));
        shows(&world, "load", "fetch, which does not exist");
        run(&world, "fetch", json!({}));
        assert_eq!(admit(&world), ["fetch"]);
        finish_oldest(&world, code);
        assert_eq!(admit(&world), next);
        shows(&world, "load", text);
    }
}

#[test]
fn the_history_is_bounded() {
    let world = one_host();
    create(&world, "many", json!({})).unwrap();
    for _ in 0..150 {
        world.apply(metadata::Command::ChangeJob {
            name: "many".into(),
            change: metadata::JobChange::Run(Default::default()),
        });
    }
    assert_eq!(world.value("job.cancel", json!({ "name": "many" })).unwrap()["cancelled"], 150);
    let error = world.value("job.inspect", json!({ "name": "many", "run": 50 })).unwrap_err();
    assert!(error.message.contains("no longer kept"), "{error}");
    assert_eq!(world.value("job.inspect", json!({ "name": "many", "run": 51 })).unwrap()["run"]["exit_code"], 130);
}

#[test]
fn wrong_settings_are_refused_with_their_reason() {
    let world = one_host();
    world.value("topic.create", json!({ "name": "in" })).unwrap();
    create(&world, "other", json!({ "after": ["bad"] })).unwrap();
    for (settings, reason) in [
        (json!({ "schedule": "61 * * * *" }), "`schedule` is not valid"),
        (json!({ "schedule": "0 0 30 2 *" }), "never comes"),
        (json!({ "schedule": "@daily", "timezone": "Europe/Berln" }), "such as Europe/Berlin"),
        (json!({ "timezone": "UTC" }), "needs `schedule`"),
        (json!({ "after": ["other"] }), "would wait for itself, by way of other"),
        (json!({ "restart": "always" }), "use `retries`"),
        (json!({ "each": "in", "output_topic": "in" }), "the topic that the job reads"),
        (json!({ "each": "in", "dead_letters": "muster.audit" }), "only muster"),
        (json!({ "each": "in", "role": ["viewer"] }), "no network"),
    ] {
        let error = create(&world, "bad", settings).unwrap_err();
        assert!(error.message.contains(reason), "{error}");
    }
}

fn tick(world: &World, name: &str, day: i64) {
    let job = &world.metadata().jobs[name];
    let [at, next] = [day, day + 1].map(|day| base::Wall(day * 86_400_000));
    let tick = compute::job::Tick { due: job.next_tick, run: Some(at), next };
    world.apply(metadata::Command::ChangeJob {
        name: name.into(),
        change: metadata::JobChange::Tick { version: job.version, tick },
    });
}

#[test]
fn a_pipeline_goes_tick_by_tick() {
    let world = one_host();
    create(&world, "fetch", json!({ "schedule": "@daily" })).unwrap();
    create(&world, "load", json!({ "schedule": "@daily", "after": ["fetch"], "overlap": "allow" })).unwrap();
    for (day, code) in [(1, 3), (2, 0)] {
        tick(&world, "fetch", day);
        admit(&world);
        finish_oldest(&world, code);
    }
    tick(&world, "load", 1);
    tick(&world, "load", 2);
    assert_eq!(admit(&world), ["load"]);
    shows(&world, "load", "job fetch did not succeed for the same tick");
}

#[test]
fn skipped_ticks_leave_older_results_and_a_wrong_clock_is_reported() {
    let world = one_host();
    run(&world, "slow", json!({ "schedule": "@daily" }));
    admit(&world);
    finish_oldest(&world, 0);
    (50_000..50_200).for_each(|day| tick(&world, "slow", day));
    shows(&world, "slow", "succeeded");
    assert!(world.shown("job.list", json!({})).contains("the clock has gone back"));
}

#[test]
fn settings_that_mislead_get_a_warning() {
    let world = one_host();
    world.value("topic.create", json!({ "name": "in" })).unwrap();
    for (name, settings, warning) in [
        ("a", json!({ "schedule": "0 0 1-7 * */7" }), "write \"0 0 1-7 * +*/7\""),
        ("b", json!({ "each": "in", "egress": ["all"] }), "`--egress all` has no effect"),
    ] {
        let job = create(&world, name, settings).unwrap();
        assert!(job["warnings"][0].as_str().unwrap().contains(warning), "{job}");
    }
    assert_eq!(create(&world, "c", json!({ "schedule": "0 0 1-7 * 5" })).unwrap().get("warnings"), None);
    let deleted = world.shown("topic.delete", json!({ "name": "in" }));
    assert!(deleted.contains("warning: job b reads it"), "{deleted}");
}

#[test]
fn missed_records_count_once_until_the_job_is_paused() {
    let world = one_host();
    world.value("topic.create", json!({ "name": "in" })).unwrap();
    create(&world, "bill", json!({ "each": "in" })).unwrap();
    for (partition, first, end) in [(0, 2, 5), (0, 2, 6), (1, 0, 1)] {
        let change = metadata::JobChange::Missed { partition, first, end };
        world.apply(metadata::Command::ChangeJob { name: "bill".into(), change });
    }
    let says_so = || world.shown("job.list", json!({})).contains("it missed up to 5 records");
    assert!(says_so() && world.metadata().running_job_of_group("bill.job").is_some());
    world.value("job.pause", json!({ "name": "bill" })).unwrap();
    assert!(!says_so() && world.metadata().running_job_of_group("bill.job").is_none());
}

#[test]
fn a_run_that_holds_up_its_schedule_is_a_problem() {
    let world = one_host();
    create(&world, "dump", json!({ "schedule": "@daily", "memory_mib": 32 << 10 })).unwrap();
    tick(&world, "dump", 1);
    let metadata = world.metadata();
    let job = &metadata.jobs["dump"];
    let problem_after = |ms| alerts::job_problem(&metadata, job, job.open[&1].created.plus(base::Millis(ms)));
    assert_eq!(problem_after(1_000), None);
    assert!(problem_after(3_600_000).is_some_and(|it| it.contains("holds up its schedule") && it.contains("MiB")));
}
