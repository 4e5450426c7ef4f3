//! Guests that use Kafka, the API and the schema registry of their cluster.

use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, Signal, Start, guest_image, raw_kafka};

use crate::failover::runs_elsewhere;
use crate::witness::PATIENCE;

/// Imports the image `tools`: busybox, with this machine's kcat and curl.
pub fn import_tools(folder: &Folder, shell: &Shell) -> anyhow::Result<()> {
    let root = guest_image::busybox(folder);
    let copy =
        "for file in /usr/bin/kcat /usr/bin/curl; do cp -L --parents $file $(ldd $file | grep -o '/[^ ]*') $root; done";
    shell.run(&format!("root={}; {copy}; muster image import tools $root", root.display())).map(drop)
}

/// Sends AlterClientQuotas, version 0.
fn limit_producer(broker: SocketAddr, user: &str, bytes_per_second: f64) -> anyhow::Result<()> {
    let text = |text: &str| [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat();
    let one = &1_i32.to_be_bytes()[..];
    let body = [
        one,
        one,
        &text("user"),
        &text(user),
        one,
        &text("producer_byte_rate"),
        &bytes_per_second.to_be_bytes(),
        &[0, 0],
    ];
    raw_kafka::ask(&TcpStream::connect(broker)?, &raw_kafka::frame(49, 0, &body.concat())).map(drop)
}

const IN_GUEST: &str = r#"guest() { muster vm exec shop-a -- sh -c "$1"; }"#;

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_has_its_roles_and_acls_and_nothing_more() {
    Folder::scenario("guest-roles", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]).with(IN_GUEST);
        import_tools(folder, &shell)?;
        shell.run("muster topic create shop-orders --partitions 6; muster topic create bank")?;
        shell.run("muster vm create shop-a --image tools --node node2 --egress none --role operator:shop- --wait")?;

        // The partitions have leaders on all nodes.
        shell.run("guest 'seq 20000 | sed s/.*/\\&:\\&/ | kcat -b $KAFKA_BOOTSTRAP_SERVERS -P -K: -t shop-orders -X enable.idempotence=true'")?;
        shell.run("guest 'echo 20001 | kcat -b kafka.muster -P -t shop-orders -X transactional.id=shop-t'")?;
        let read = shell.run(
            "guest 'kcat -b kafka.muster -qeG shop-readers -X auto.offset.reset=earliest shop-orders' | sort -n",
        )?;
        ensure!(read.lines().eq((1..=20_001).map(|number| number.to_string())), "{read:.500}");
        shell.says("muster group describe shop-readers", "shop-orders")?;

        let register = |subject| {
            format!(
                r#"guest 'curl -s --json "{{\"schema\": \"\\\"int\\\"\"}}" $SCHEMA_REGISTRY_URL/subjects/{subject}/versions'"#
            )
        };
        shell.says(&register("shop-orders-value"), r#""id":1"#)?;
        shell.says(&register("bank-value"), "403")?;
        let to_bank = "guest 'echo x | kcat -b kafka.muster -P -t bank'";
        shell.fails(to_bank, "authorization failed")?;
        shell.says("guest 'curl -s $MUSTER_API/v1/kv/bank'", "permission_denied")?;
        shell.says("guest 'curl -s -H X-Forwarded-For:192.0.2.1 api.muster/v1/whoami'", "unauthenticated")?;
        shell.says("guest 'curl -s -H Host:rebound.test api.muster/v1/whoami'", "permission_denied")?;
        shell.soon_says("muster audit | grep Metadata | grep bank", "vm:shop-a")?;
        shell.run("muster acl add vm:shop-a --operation write --topic bank")?;
        shell.soon_says(to_bank, "")?;

        limit_producer(cluster.nodes[0].kafka, "vm:shop-a", 10_000.0)?;
        let began = Instant::now();
        shell.run("guest 'printf %10000s. $(seq 15) | kcat -b kafka.muster -P -D. -t bank -X batch.num.messages=1'")?;
        ensure!(began.elapsed().as_secs() >= 10, "the quota is ignored: 150 kB took {:?}", began.elapsed());

        // A guest that takes all its connections locks out only itself.
        let flood = "curl -sS -m 15 -Z --parallel-immediate --parallel-max 300 ftp://kafka.muster:9092/[1-300]";
        shell.says(&format!("guest '{flood}' 2>&1 | grep -c 'Failed to connect'"), "44")?;

        cluster.nodes[1].kill()?;
        cluster.nodes[1].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        shell.run("muster access enable")?;
        shell.soon_says("guest 'curl -s api.muster/v1/whoami'", "vm:shop-a")?;
        shell.run(to_bank)?;

        shell.run("muster vm update shop-a --unset role --unset egress --wait")?;
        shell.fails("guest 'curl -sS api.muster'", "resolve")?;
        shell.fails("guest 'curl -sS 252.0.0.0'", "Failed to connect")
    });
}

/// Writes its epoch to a topic and a key, without waiting for answers.
const WRITER: &str = r#"while sleep 0.5; do n=$((n + 1))
    wget -qO- --header Content-Type:application/json --post-data "{\"value\": \"x\", \"revision\": 0}" $MUSTER_API/v1/kv/w-$MUSTER_EPOCH-$n/cas >&2 &
    seq 500 | sed s/.*/$MUSTER_EPOCH/
done | kcat -b kafka.muster -P -t w"#;

#[test]
#[ignore = "part of the vms suite"]
fn writes_that_wait_in_a_frozen_node_are_fenced() {
    Folder::scenario("guest-fencing", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        import_tools(folder, &shell)?;
        shell.run(&format!(
            "muster topic create w; muster vm create w --image tools --role operator:w --wait -- sh -c '{WRITER}'"
        ))?;
        shell.soon_says("muster kv list", "w-1-")?;
        shell.soon_says("muster topic consume w --format '{value}' | uniq", "1\n")?;
        let vm = cluster.nodes[0].cli_json(&["vm", "inspect", "w"])?;
        let host = cluster.nodes.iter().take_while(|node| vm["node"] != *node.name).count();
        cluster.nodes[host].signal(Signal::Stop)?;
        let other = &cluster.nodes[(host + 1) % 3];
        let shell = Shell::new(folder, other);
        runs_elsewhere(other, "w", &cluster.nodes[host].name)?;
        let of_first_epoch = "muster kv list | grep -c w-1-; muster topic consume w --format '{value}' | grep -cx 1";
        let before = shell.run(of_first_epoch)?;

        cluster.nodes[host].signal(Signal::Continue)?;
        cluster.wait_ready(PATIENCE)?;
        shell.soon_says("muster kv list", "w-2-5")?;
        shell.soon_says("muster topic consume w --format '{value}' | uniq", "1\n2\n")?;
        let after = shell.run(of_first_epoch)?;
        ensure!(after == before, "keys and records of the replaced guest: {before:?}, then {after:?}");
        Ok(())
    });
}
