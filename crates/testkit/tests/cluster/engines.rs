//! Nodes with several engines. `TEST_ENGINES=N` gives that many to the nodes of all other tests.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, Start};

use crate::recover::recover;
use crate::support::{PATIENCE, ensure_all_read, produce_to_each, scrape, wait_caught_up, wait_tolerant, wait_voters};

const PARTITIONS: usize = 6;

fn engines(count: usize) -> Vec<String> {
    vec![format!("--engines={count}")]
}

#[test]
fn every_engine_keeps_its_records_through_kills_and_a_recovery() {
    Folder::scenario("engines", |folder| {
        let mut cluster = Cluster::prepare(folder, 3)?;
        cluster.nodes.iter_mut().zip([3, 2, 1]).for_each(|(node, count)| node.arguments = engines(count));
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        wait_tolerant(&cluster.nodes[0])?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(&format!("muster topic create t --partitions {PARTITIONS}"))?;
        wait_voters(&cluster.nodes[0], "t", 3)?;
        let mut values = produce_to_each(&cluster, "t", PARTITIONS, "before")?;
        for partition in 0..PARTITIONS {
            shell.run(&format!("muster topic produce t api-{partition} --partition {partition}"))?;
            values.push(format!("api-{partition}"));
        }
        let threads = scrape(&cluster.nodes[0])?;
        for thread in ["core", "core-2", "core-3"] {
            ensure!(threads.sum("muster_thread_cpu_seconds_total", &[("thread", thread)]) > 0.0, "no thread {thread}");
        }

        cluster.nodes[0].kill()?;
        values.extend(produce_to_each(&cluster, "t", PARTITIONS, "without")?);
        cluster.nodes[0].arguments = engines(2);
        cluster.nodes[0].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        ensure!(cluster.nodes[0].log().contains("was created with 3 engine(s)"), "{}", cluster.nodes[0].log());
        wait_caught_up(&cluster, "node1")?;
        ensure_all_read(&cluster, "t", &values)?;

        cluster.nodes.iter_mut().try_for_each(testkit::Node::kill)?;
        let survivor = cluster.nodes[0].data_dir.clone();
        let inspect = format!("muster log inspect {} -o json", survivor.display());
        let held = "jq '.sound and ([.replicas[] | select(.name // \"\" | startswith(\"t/\"))] | length) == 6'";
        shell.says(&format!("{inspect} | {held}"), "true")?;
        shell.says(&inspect, "engine-3/wal-")?;
        let recovered = recover(&survivor, &["--yes"])?;
        ensure!(recovered.status.success(), "{}", recovered.text());
        cluster.nodes[0].start(&Start::Up)?;
        cluster.nodes[0].wait_ready(PATIENCE)?;
        ensure_all_read(&cluster, "t", &values)?;

        // Its replicas would start again without their votes and entries.
        std::fs::remove_dir_all(cluster.nodes[1].data_dir.join("journal/engine-2"))?;
        let refused = cluster.nodes[1].start_again(&Start::Up)?;
        ensure!(
            !refused.status.success() && refused.text().contains("engine-2/ENGINE is missing"),
            "{}",
            refused.text()
        );
        Ok(())
    });
}
