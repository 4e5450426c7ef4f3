//! The balancer moves a replica of a volume that is being written.

use std::time::{Duration, Instant};

use anyhow::ensure;
use testkit::volumes::await_whole;
use testkit::{Cluster, Folder, Start};

#[test]
#[ignore = "part of the vms suite"]
fn a_replica_moves_at_its_rate_and_has_every_write() {
    Folder::scenario("volume-balancing", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = testkit::tiers::shell(folder, &cluster);
        shell.run(
            "muster cluster configure --config balance.rate.bytes=4M
            for name in a b; do muster volume create $name --size 128M --replicas 3; done
            muster vm create writer --node node1 --volume a:/a --volume b:/b --wait
            muster exec writer -- sh -c 'yes | head -c 60000000 | tee /a/file > /b/file; sync'",
        )?;
        let token = cluster.token(1)?;
        cluster.add()?.start(&Start::Join(token))?;
        cluster.wait_ready(Duration::from_secs(60))?;
        let moving = r#"balance '[.moves[] | select(.state == "moving" and .size_bytes > 6e7)][0].name' | sed -n 's/"volume \(.\)"/\1/p' | grep ."#;
        shell.soon_says(&format!("{moving} > name"), "")?;
        let began = Instant::now();
        shell.run(&format!(
            "while {moving} | cmp - name; do muster exec writer -- sh -c 'date | tee -a /a/file >> /b/file; sync'; done"
        ))?;
        ensure!(began.elapsed() > Duration::from_secs(8), "the copy was not throttled");
        let name = shell.run("tr -d '\n' < name")?;
        ensure!(await_whole(&cluster, &name)?["node"] == "node1", "the leader has left its guest");
        let sum = shell.run("muster exec writer -- md5sum /a/file | cut -c-32 | tr -d '\n'")?;
        shell.run("muster vm delete writer")?;
        shell.soon_says(&format!("muster vm create reader --node node4 --volume {name}:/moved --wait"), "")?;
        shell
            .soon_says(&format!("muster volume inspect {name} -o json | jq '.copies[] | select(.leader)'"), "node4")?;
        shell.says("muster exec reader -- md5sum /moved/file", &sum)
    });
}
