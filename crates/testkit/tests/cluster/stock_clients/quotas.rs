//! A quota that Kafka's tool has set slows down one client id, and no other, also after a restart.

use std::time::{Duration, Instant};

use anyhow::ensure;
use testkit::{Cluster, Folder, Start};

use super::LIMIT;
use super::client::java;
use crate::support::{Pair, borrowed, ensure_exactly, scrape};

#[test]
fn a_client_id_is_held_to_its_quotas() {
    Folder::scenario("quotas", |folder| {
        let mut cluster = Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let broker = node.kafka;
        let configs = |arguments: &[&str]| java()?.tool("ConfigCommand", broker, arguments);
        let rates = "producer_byte_rate=100000,consumer_byte_rate=100000";
        configs(&["--alter", "--client", "slow", "--add-config", rates])?;
        node.kill()?;
        node.start(&Start::Up)?;
        node.wait_ready(LIMIT)?;
        let described = configs(&["--describe", "--entity-type", "clients"])?;
        ensure!(described.contains("'slow'") && described.contains("consumer_byte_rate=100000"), "{described}");

        let records: Vec<Pair> = vec![(b"k".to_vec(), vec![b'x'; 10_000]); 40];
        let copy = |client: &str| {
            let (kcat, id, began) = (node.kcat().with_limit(LIMIT), format!("client.id={client}"), Instant::now());
            kcat.produce(client, borrowed(&records), &[], &["-X", &id, "-X", "batch.num.messages=1"])?;
            let written = began.elapsed();
            ensure_exactly(&kcat.consume_with(client, &["-o", "beginning", "-e", "-X", &id])?, &records)?;
            anyhow::Ok([written, began.elapsed() - written])
        };
        copy("free")?;
        ensure!(scrape(node)?.value("muster_kafka_throttles_total", &[])? == 0.0, "another client was throttled");
        // Four seconds' worth, less the first second and the last request.
        let times = copy("slow")?;
        eprintln!("written and read in {times:?}");
        ensure!(times.iter().all(|time| *time >= Duration::from_secs(2)), "written and read in {times:?}");
        Ok(())
    });
}
