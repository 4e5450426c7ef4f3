//! A node that is removed while it runs.

use std::time::Instant;

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, Start, tcp_is_closed};

use super::background;
use crate::support::{PATIENCE, wait_tolerant, wait_voters};

#[test]
#[ignore = "part of the long suite"]
fn a_removed_node_is_cut_off_at_once() {
    Folder::scenario("tls-removal", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        wait_tolerant(&cluster.nodes[0])?;
        shell.run("muster access enable --trial")?;
        ["muster.events", "muster.audit"].iter().try_for_each(|topic| wait_voters(&cluster.nodes[0], topic, 3))?;
        // The node on which the replicas are to be rebuilt is down, so the removal cannot finish.
        let token = cluster.token(1)?;
        cluster.add()?.start(&Start::Join(token))?;
        Shell::new(folder, &cluster.nodes[3])
            .soon_says("muster tls export > ca.pem; curl -fsS --cacert ca.pem https://$MUSTER_API/readyz", "true")?;
        cluster.nodes[3].kill()?;
        let removed = &mut cluster.nodes[2];
        let mut watch = background(&Shell::new(folder, removed), "watch", "muster kv watch -o json", "watching")?;

        let began = Instant::now();
        shell.run("muster node remove node3 --force")?;
        ensure!(removed.wait_for_end(PATIENCE)?.text().contains("was removed"));
        eprintln!("the node ended {:?} after the command began", began.elapsed());
        ensure!(!watch.wait(PATIENCE)?.status.success() && tcp_is_closed(removed.api) && tcp_is_closed(removed.kafka));
        let again = removed.start_again(&Start::Up)?;
        ensure!(!again.status.success() && again.text().contains("was removed"), "{}", again.text());
        shell.says("muster node list", "removing")?;
        shell.says("muster tls status", "node3 had the authority's key")?;

        // One of two is needed for the majority: it hands over first.
        shell.soon_says("muster node remove node4 --force", "is removed")?;
        shell.soon_says("muster node remove node3", "is removed")?;
        shell.run("muster node remove node2 --force")?;
        ensure!(cluster.nodes[1].wait_for_end(PATIENCE)?.text().contains("no longer serves clients"));
        shell.soon_says("muster kv put alone yes; muster kv get alone", "yes")
    });
}
