//! PostgreSQL runs under pgbench while its hosts are killed, frozen and cut off.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testkit::volumes::{await_host, await_whole};
use testkit::{Cluster, Cuts, Shell, Signal, Start, VmProcess, builds, wait_until};

use crate::witness::{PATIENCE, isolated};

const CLIENTS: &str = r#"BIN=/usr/lib/postgresql/15/bin; psql() { muster exec db -- $BIN/psql -U postgres "$@"; }"#;
/// Each commit that is confirmed is noted outside of the guest.
const WITNESS: &str = r#"exec $MUSTER_BIN exec db -- sh -c "seq 99999 | sed 's/.*/insert into marks values ($ROUND, &);/' |
    $BIN/psql -U postgres -v ON_ERROR_STOP=1" >confirmed-$ROUND"#;
const BALANCED: &str = "select (select sum(abalance) from pgbench_accounts) = sum(delta) and (select sum(bbalance) from pgbench_branches) = sum(delta) from pgbench_history";

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Freeze,
    Cut,
}

#[test]
#[ignore = "part of the vms suite"]
fn postgresql_keeps_every_confirmed_commit() -> Result<()> {
    let rounds = testkit::rounds(3, 6)?;
    isolated("postgresql", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let cuts = Cuts::none()?;
        let shell = Shell::new(folder, &cluster.nodes[0]).with_patience(crate::disks::LIMIT).with(CLIENTS);
        shell.run(&format!("skopeo copy -q oci:{}/layout:postgres oci-archive:postgres.tar
             muster image import postgres postgres.tar; muster volume create data --size 1G --replicas 3
             muster vm create db --image postgres --memory-mib 384 --volume data:/var/lib/postgresql/data --env POSTGRES_PASSWORD=secret --wait", builds::images()?.display()))?;
        shell
            .soon_says("psql -c 'create table marks (round int, number int, primary key (round, number))'", "CREATE")?;
        shell.run("muster exec db -- $BIN/pgbench -U postgres -iq postgres")?;
        for (round, fault) in (0..rounds).zip([Fault::Kill, Fault::Freeze, Fault::Cut].into_iter().cycle()) {
            let shell = shell.with(&format!("ROUND={round}"));
            let _load = shell
                .start("pgbench", "exec $MUSTER_BIN exec db -- $BIN/pgbench -U postgres -n -c 2 -T 600 postgres")?;
            let mut witness = shell.start("witness", WITNESS)?;
            let recent = "select count(*) > 20 from pgbench_history where mtime > pg_postmaster_start_time()";
            shell.soon_says(&format!("psql -Atc '{recent}' | grep t; sed -n 20p confirmed-$ROUND"), "INSERT")?;
            disturb(&mut cluster, &cuts, fault)?;
            shell.soon_says("psql -Atc 'select 6 * 7'", "42")?;
            witness.kill()?;
            let confirmed = shell.run("grep -c ^INSERT confirmed-$ROUND")?;
            let stored = shell.run(&format!(
                "psql -Atc 'select count(*) from marks where round = {round} and number <= {confirmed}'"
            ))?;
            ensure!(stored == confirmed, "{fault:?}: {stored} of {confirmed} confirmed commits are there");
            ensure!(
                shell.run(&format!("psql -Atc '{BALANCED}'"))? == "t\n",
                "{fault:?}: the accounts are not balanced"
            );
            print!("confirmed and kept: {confirmed}");
        }
        shell.run("muster exec db -- $BIN/pg_amcheck -U postgres --install-missing --heapallindexed postgres")?;
        shell.run("muster vm stop db; muster vm wait db --until stopped")?;
        shell.soon_says("set -- node*/volumes/replica-*/disk; cmp $1 $2; cmp $1 $3; /sbin/e2fsck -fn $1", "Pass 5")
    })
}

/// Waits until the VM runs on another host, and then brings the former one back.
fn disturb(cluster: &mut Cluster, cuts: &Cuts, fault: Fault) -> Result<()> {
    let host = await_host(cluster, "db", None)?;
    let processes = VmProcess::pairs(&cluster.nodes[host]);
    let began = Instant::now();
    match fault {
        Fault::Kill => cluster.nodes[host].kill_machine()?,
        Fault::Freeze => {
            cluster.nodes[host].signal(Signal::Stop)?;
            processes.iter().flatten().try_for_each(|it| it.signal(Signal::Stop))?;
        }
        Fault::Cut => {
            (1..3).try_for_each(|step| cuts.between(&cluster.nodes[host], &cluster.nodes[(host + step) % 3]))?
        }
    }
    await_host(cluster, "db", Some(host))?;
    println!("{fault:?}: it runs elsewhere after {:.1?}", began.elapsed());
    match fault {
        Fault::Kill => cluster.nodes[host].start(&Start::Up)?,
        Fault::Freeze => {
            processes.iter().flatten().filter(|it| !it.has_ended()).try_for_each(|it| it.signal(Signal::Continue))?;
            cluster.nodes[host].signal(Signal::Continue)?;
        }
        Fault::Cut => cuts.heal()?,
    }
    cluster.wait_ready(PATIENCE)?;
    wait_until(Duration::from_secs(20), "the former guest is gone", || {
        cluster.nodes[host].hypervisors().is_empty().then_some(()).context("it is not")
    })?;
    await_whole(cluster, "data").map(drop)
}
