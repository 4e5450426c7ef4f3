//! Jobs: exit codes, retries, schedules, lost nodes, records and restores.

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Shell, Start};

fn on_one_node(name: &str, test: impl FnOnce(&Shell) -> anyhow::Result<()>) {
    Folder::scenario(name, |folder| {
        let cluster = Cluster::start(folder, 1)?;
        test(&Shell::new(folder, &cluster.nodes[0]))
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_run_ends_with_its_exit_code_and_its_whole_log() {
    on_one_node("job-runs", |shell| {
        shell.run("muster job create flaky --retries 1 --count 2 --parallel 2 -- sh -c 'seq 3000; [ $MUSTER_ATTEMPT = 2 ] && exit $CODE'")?;
        shell.says("muster job run flaky -e CODE=0 --wait >/dev/null; muster job logs flaky | wc -l", "12000")?;
        shell.run("muster job create next --after flaky -- true; muster job run flaky -e CODE=7 --count 1")?;
        shell.says("muster job run next --wait || echo code $?", "run 2 of job flaky did not succeed\ncode 125")?;
        shell.says("muster job wait flaky || echo code $?", "code 7")?;
        shell.soon_says("muster status", "job flaky: run 2 failed")?;

        shell.run("muster job create flood --timeout 2s -- yes")?;
        shell.says("muster job run flood --wait || echo code $?", "code 124")?;
        shell.run("muster job update flood --unset timeout; muster job run flood")?;
        shell.soon_says("muster job logs flood -n 1", "2.0.1 | y")?;
        shell.says("muster job cancel flood; muster job wait flood || echo code $?", "code 130")?;
        shell.says("muster job delete flood --wait; muster vm list", "no VMs")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_run_outlives_its_daemon_and_its_node() {
    Folder::scenario("job-failover", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(
            "muster job create long -- sh -c 'echo begun; [ $MUSTER_ATTEMPT = 2 ] || sleep 999'; muster job run long",
        )?;
        shell.soon_says("muster job logs long", "1.0.1 | begun")?;
        let host = cluster.nodes.iter().position(|node| !node.hypervisors().is_empty()).context("no VM runs")?;
        let shell = Shell::new(folder, &cluster.nodes[(host + 1) % 3]);
        let vm = shell.run("muster vm list | grep -o 'long-[0-9]*'")?;
        cluster.nodes[host].kill()?;
        cluster.nodes[host].start(&Start::Up)?;
        shell.soon_says(&format!("muster vm exec {} -- env", vm.trim()), "MUSTER_ATTEMPT=1")?;
        cluster.nodes[host].kill_machine()?;
        shell.says("muster job wait long", "lost: its lease")?;
        shell.says("muster job logs long", "1.0.2 | begun")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_schedule_runs_a_job_on_its_volume() {
    on_one_node("job-schedule", |shell| {
        shell.run("muster volume create ticks --size 32M
                   muster job create tick --schedule '*/5 * * * * *' --overlap allow -v ticks:/t -- sh -c 'echo $MUSTER_TICK >>/t/all'")?;
        shell.soon_says("muster job wait tick 3", "succeeded")?;
        shell.run("muster job delete tick --wait")?;
        let ticks: Vec<u64> =
            shell.run("muster run minimal -n -v ticks:/t -- head -3 /t/all")?.lines().flat_map(str::parse).collect();
        ensure!(ticks == [ticks[0], ticks[0] + 5, ticks[0] + 10], "{ticks:?}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn bad_records_become_dead_letters_and_a_restore_continues() {
    Folder::scenario("job-records", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("muster vm create warm --wait; muster template create base --from warm; muster vm delete warm
                   muster topic create scripts; muster topic create results
                   printf '%s\\n' 'echo a' 'echo b; exit 3' 'echo c' yes 'sleep 999' 'poweroff -f' 'echo d' | muster topic produce scripts - --lines
                   muster job create eval --template base --each scripts --output results --batch 2 --retries 0 --timeout 5s -- sh")?;
        let values = |topic| format!("echo \"[$(muster topic consume {topic} --format '{{value}}' | tr '\\n' ,)]\"");
        shell.soon_says(&values("eval.dead-letters"), "yes,")?;
        shell.soon_says(&values("results"), "[a,c,d,]")?;
        shell.says(&values("eval.dead-letters"), "[echo b; exit 3,yes,sleep 999,poweroff -f,]")?;
        shell.soon_says("muster vm list", "no VMs")?;
        let store = folder.path().join("store").display().to_string();
        shell.run(&format!(
            "muster job pause eval; muster topic produce scripts 'echo e'; muster backup create --store {store}"
        ))?;

        on_one_node("job-restored", |shell| {
            shell.says(&format!("muster backup restore latest --store {store}"), "muster job resume eval")?;
            shell.run("muster job resume eval")?;
            shell.soon_says(&values("results"), "[a,c,d,e,]")
        });
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn the_vm_of_a_record_answers_nobody_and_its_deletion_is_no_fault_of_the_record() {
    on_one_node("job-isolated", |shell| {
        shell.run("muster vm create peer --wait; muster template create base --from peer; muster vm create open --template base --wait
                   muster topic create in; muster topic create out --config compression.type=zstd; muster topic produce in fine
                   muster job create copy --template base --each in --output out --retries 0 -- sh -c '[ $MUSTER_RUN != 1 ] || sleep 999; cat'")?;
        shell.soon_says("muster vm list | grep copy-", "Running")?;
        let vm = "$(muster vm list | grep -o 'copy-[0-9]*')";
        shell.run("muster vm exec peer -- ping -c 1 -W 9 open")?;
        shell.fails(&format!("muster vm exec peer -- ping -c 1 -W 2 {vm}"), "100% packet loss")?;
        shell.run(&format!("muster vm delete {vm}"))?;
        shell.soon_says("muster topic consume out", "fine")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_jobs_place_is_protected_and_the_records_that_it_missed_are_told() {
    on_one_node("job-missed", |shell| {
        shell.run(
            "muster topic create in; muster topic create out; muster topic produce in first
                   muster job create copy --each in --output out -- cat",
        )?;
        shell.soon_says("muster topic consume out", "first")?;
        shell.says("muster group list", "Stable")?;
        shell.fails("muster group delete copy.job", "muster job pause copy")?;
        shell.fails("muster group reset copy.job --topic in --to earliest", "muster job pause copy")?;

        shell.run(
            "muster job pause copy; seq 3 | muster topic produce in - --lines
                   muster topic configure in --config retention.ms=1000",
        )?;
        shell.soon_says("echo [$(muster topic consume in --format '{value}' 2>/dev/null)]", "[]")?;
        shell.run("muster topic configure in --config retention.ms=-1; muster job resume copy")?;
        shell.soon_says("muster status", "job copy: it missed up to 3 records")?;
        shell.says("muster topic consume muster.events", "job.missed")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn an_import_names_the_job_that_keeps_the_earlier_image() {
    Folder::scenario("job-image", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let root = testkit::guest_image::busybox(folder).display().to_string();
        let import = format!("muster image import box {root}");
        let script = format!("{import}; muster job create nightly --image box -- true; touch {root}/new; {import}");
        Shell::new(folder, &cluster.nodes[0]).says(&script, "muster job update nightly --image box")
    });
}
