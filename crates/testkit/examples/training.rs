//! The load from which `make dist` takes its profile: stock clients and the API, on one node and on three.
//!
//! Most requests are small, because the compiler optimizes hardest where the counts are highest, and large batches would raise
//! only those of the checksums.

use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::{Cluster, Folder, Shell};

const STEP_LIMIT: Duration = Duration::from_secs(600);
const PRELUDE: &str = r#"
tool() { name=$1; shift; java -XX:TieredStopAtLevel=1 -cp "$JARS:$JARS/*" "org.apache.kafka.tools.$name" --bootstrap-server $BROKER "$@"; }
produce() {
    topic=$1 records=$2 bytes=$3; shift 3
    tool ProducerPerformance --topic $topic --num-records $records --record-size $bytes --throughput -1 --command-property "$@"
}
keys() {
    callers=
    for api in $APIS; do
        curl -sSf --no-progress-meter --parallel --parallel-max 16 "$@" "http://$api/v1/kv/key[1-2500]" > /dev/null &
        callers="$callers $!"
    done
    for caller in $callers; do wait $caller; done
}
K="kcat -b $BROKER""#;

const STEPS: [(&str, &str); 7] = [
    (
        "topics",
        "muster topic create small; muster topic create large; muster topic create wide --partitions 64
        muster topic create latest --config cleanup.policy=compact --config max.compaction.lag.ms=1000",
    ),
    (
        "single records, some with a waiting consumer",
        "$K -C -q -t small -o beginning -c 3000 > /dev/null &
        produce small 12000 500 batch.size=0 linger.ms=0 max.in.flight.requests.per.connection=1; wait $!",
    ),
    (
        "keys and codecs",
        "seq 10000 | sed 's/.*/&:the value of &/' > lines
        for codec in none gzip snappy lz4 zstd; do $K -P -t latest -K: -z $codec -X batch.num.messages=20 < lines; done",
    ),
    ("batches", "produce wide 40000 500 transactional.id=training; produce large 120000 2000 batch.size=65536"),
    ("consumer groups", "tool ConsumerPerformance --topic large --num-records 120000; $K -q -e -o beginning -G all wide latest > /dev/null"),
    ("puts", r#"keys -X PUT -H 'content-type: application/json' -d '{"value":"of the training"}'"#),
    ("gets", "keys; keys"),
];

fn main() -> anyhow::Result<()> {
    let jars = std::env::args().nth(1).context("training JARS: the folder with the jars of `make stock-clients`")?;
    for nodes in [1, 3] {
        Folder::scenario("training", |folder| train(folder, &jars, nodes));
    }
    Ok(())
}

fn train(folder: &Folder, jars: &str, nodes: usize) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(folder, nodes)?;
    let apis: Vec<_> = cluster.nodes.iter().map(|node| node.api.to_string()).collect();
    let first = &cluster.nodes[0];
    let prelude = format!("JARS='{jars}' BROKER={} APIS='{}'{PRELUDE}", first.kafka, apis.join(" "));
    let shell = Shell::new(folder, first).with(&prelude);
    for (name, script) in STEPS {
        eprintln!("training a cluster of {nodes}: {name}");
        let ended = shell.start("step", script)?.wait(STEP_LIMIT)?;
        ensure!(ended.status.success(), "{name}: {}", ended.text());
    }
    // A process writes its counts only if it ends in order.
    cluster.nodes.iter_mut().try_for_each(|node| node.stop().map(drop))
}
