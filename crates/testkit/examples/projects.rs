//! Times builds, waking and growing. With a file that lists Compose files, it also counts those that are accepted.

use std::time::Instant;

use anyhow::Result;
use testkit::builds::{self, FIVE_STEPS};
use testkit::{Cluster, Folder, Shell, enter_own_network, guest_image};

const ROUNDS: usize = 3;
const SERVER: &str = "sh -c 'echo hello >/tmp/index.html; exec httpd -f -h /tmp'";

fn main() -> Result<()> {
    let corpus = std::env::args().nth(1);
    guest_image::fetch_kernel();
    if !enter_own_network(corpus.as_deref().as_slice())? {
        Folder::scenario("projects", |folder| {
            let cluster = Cluster::start(folder, 1)?;
            let (_registry, shell) = builds::prepare(&Shell::new(folder, &cluster.nodes[0]))?;
            corpus.iter().try_for_each(|list| count_accepted(&shell, list))?;
            time_builds(&shell)?;
            time_waking(&shell)
        });
    }
    Ok(())
}

fn count_accepted(shell: &Shell, list: &str) -> Result<()> {
    let files = std::fs::read_to_string(list)?;
    for flags in ["", "--host-paths volumes"] {
        let accepted =
            files.lines().filter(|file| shell.run(&format!("cd \"$(dirname '{file}')\"; muster diff {flags}")).is_ok());
        println!("{} of {} files are accepted by: muster diff {flags}", accepted.count(), files.lines().count());
    }
    Ok(())
}

/// Prints the median and the range of the times of `script`. Each round begins without any VM, and with `before`.
fn time(shell: &Shell, title: &str, before: &str, script: &str) -> Result<()> {
    let mut seconds = Vec::new();
    for round in 0..ROUNDS {
        let shell = shell.with(&format!("ROUND={round}"));
        shell.run(before)?;
        shell.soon_says("muster vm list", "no VMs")?;
        let began = Instant::now();
        shell.run(script)?;
        seconds.push(began.elapsed().as_secs_f64());
    }
    seconds.sort_by(f64::total_cmp);
    println!("{title}: {:.2} s ({:.2} to {:.2})", seconds[ROUNDS / 2], seconds[0], seconds[ROUNDS - 1]);
    Ok(())
}

fn time_builds(shell: &Shell) -> Result<()> {
    shell.run(&format!("mkdir five; cd five; touch first last; echo '{FIVE_STEPS}' >Dockerfile"))?;
    let build = "muster image build five$ROUND five";
    time(shell, "a build of five steps", "true", build)?;
    time(shell, "after a change to the last", "echo changed >five/last", build)?;
    time(shell, "without a change", "true", build)
}

fn time_waking(shell: &Shell) -> Result<()> {
    time(shell, "a VM's boot", "muster vm delete one || true", &format!("muster vm create one --wait -- {SERVER}"))?;
    shell.soon_says("muster vm exec one -- wget -qO- localhost", "hello")?;
    shell.run(&format!(
        "muster template create warm --from one; muster vm delete one
         muster app deploy booted -p 8001:80 --sleep-after 1s --max-replicas 3 --target-requests 1 --wait -- {SERVER}
         muster app deploy cloned -p 8002:80 --sleep-after 1s --template warm --wait"
    ))?;
    time(shell, "the first answer of a sleeping app", "true", "curl -f 127.0.0.1:8001")?;
    time(shell, "the same from a template", "true", "curl -f 127.0.0.1:8002")?;
    let grow = r#"bash -c 'exec 3<>$1 4<>$1 5<>$1
        until "$MUSTER_BIN" app wait booted | grep "3 of 3"; do sleep 0.2; done' grow /dev/tcp/127.0.0.1/8001"#;
    time(shell, "from sleep to three replicas", "true", grow)
}
