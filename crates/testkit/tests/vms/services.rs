//! Services: settings, restarts, health, updates and owners.

use anyhow::ensure;
use serde_json::Value;
use testkit::{Cluster, Folder, Node, wait_until};

use crate::disks::{prints, refused, shell};
use crate::witness::{PATIENCE, succeed};

/// Waits until `vm inspect` shows something.
pub fn wait_vm(node: &Node, name: &str, what: &str, is: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
    wait_until(PATIENCE, &format!("{name} {what}"), || {
        let vm = node.api().get(&format!("/v1/vms/{name}"))?.ok()?;
        ensure!(is(&vm), "{vm}");
        Ok(vm)
    })
}

/// Waits for a record that contains all of `parts`.
fn wait_record(node: &Node, topic: &str, parts: &[&str]) -> anyhow::Result<()> {
    wait_until(PATIENCE, &format!("{topic} has {parts:?}"), || {
        let records: Vec<_> = node.kcat().consume(topic)?.iter().map(testkit::Record::text).collect();
        ensure!(records.iter().any(|record| parts.iter().all(|part| record.contains(part))), "{records:?}");
        Ok(())
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn a_service_is_restarted_updated_and_checked() {
    Folder::scenario("service", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        let [env, script] = ["env", "script"].map(|name| folder.path().join(name).display().to_string());
        std::fs::write(&env, "\u{feff}GREETING=\"good day\"\r\nTHEN=exit 3\r\n")?;
        std::fs::write(&script, "echo \"[$GREETING] in $PWD\"\n$THEN\n")?;
        let file = format!("{script}:/app/run");
        succeed(node, &["vm", "create", "web", "--env-file", &env, "--file", &file, "-w", "/app", "--", "sh", "run"])?;
        wait_record(node, "vm.web.console", &["[good day] in /app"])?;
        wait_record(node, "muster.events", &["vm.restarting", "\"exit_code\":3", "starts again after 1 s"])?;

        let update = |flags: &[&str]| succeed(node, &[&["vm", "update", "web"], flags].concat());
        update(&["-e", "THEN=exec tail -f /dev/null", "--health-cmd", "true", "--health-interval", "500ms"])?;
        succeed(node, &["vm", "wait", "web", "--until", "healthy"])?;
        ensure!(succeed(node, &["vm", "list"])?.contains(" healthy"));

        update(&["--health-cmd", "false", "--health-start-period", "0", "--restart", "never"])?;
        wait_vm(node, "web", "fails", |vm| vm["phase"] == "Failed")?;
        wait_record(node, "muster.events", &["vm.unhealthy"])?;

        update(&["--unset", "health-cmd", "--", "true"])?;
        wait_vm(node, "web", "succeeds", |vm| vm["phase"] == "Stopped" && vm["exit_code"] == 0).map(drop)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_vm_and_its_console_go_with_their_owner() {
    Folder::scenario("owner", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        ensure!(succeed(node, &["vm", "create", "job", "--owner", "1"]).is_err(), "there is no lease yet");
        succeed(node, &["lease", "grant", "600"])?;
        succeed(node, &["vm", "create", "job", "--owner", "1", "--wait"])?;
        succeed(node, &["lease", "revoke", "1"])?;
        succeed(node, &["vm", "wait", "job", "--until", "gone"])?;
        ensure!(node.hypervisors().is_empty(), "its hypervisor is left");
        ensure!(node.api().get("/v1/topics/vm.job.console")?.status == 404, "its console is left");
        Ok(())
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_failed_update_is_reported_and_rolled_back() {
    Folder::scenario("rollback", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        shell(node, "vm create web -e VERSION=good --wait", "exec sleep 1000")?;
        for script in ["sleep 1; exit 3", "exit 4"] {
            refused(shell(node, "vm update web -e VERSION=bad --wait", script), "muster vm rollback web")?;
        }
        succeed(node, &["vm", "rollback", "web", "--wait"])?;
        prints(node, "web", "echo $VERSION", "good")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn a_hung_guest_is_not_healthy() {
    Folder::scenario("hung-guest", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let node = &cluster.nodes[0];
        succeed(node, &["vm", "create", "web", "--health-cmd", "true", "--health-timeout", "10m"])?;
        wait_vm(node, "web", "is healthy", |vm| vm["health"] == "healthy")?;
        let pid = node.hypervisors()[0].1.to_string();
        for (signal, health) in [("-STOP", "unhealthy"), ("-CONT", "healthy")] {
            ensure!(std::process::Command::new("kill").args([signal, &pid]).status()?.success());
            wait_vm(node, "web", health, |vm| vm["health"] == health && vm["incarnation"] == 1)?;
        }
        Ok(())
    });
}
