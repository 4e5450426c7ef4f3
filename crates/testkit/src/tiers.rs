//! Shell functions for tests and benchmarks of tiers and balancing.

use std::time::Duration;

use crate::{Cluster, Folder, Shell};

/// `fill TOPIC MB` writes numbered records of 1 kB that do not compress, and `dump TOPIC` prints what consumers get.
const FUNCTIONS: &str = r#"
TIERED='--config remote.storage.enable=true --config local.retention.ms=1000'
fill() {
    topic=$1 megabytes=$2; shift 2
    [ -e noise ] || head -c 750000 /dev/urandom | base64 -w 1000 | cat -n > noise
    yes noise | head -n $megabytes | xargs cat | kcat -b $BROKERS -P -t $topic -X enable.idempotence=true "$@"
}
consume() { kcat -b $BROKERS -C -q -e -X fetch.wait.max.ms=20 -t "$@"; }
dump() { consume "$@" -f '%p %o %T %k %s\n' | sort; }
tier() { muster tier status -o json | jq ".topics[] | select(.name == \"$1\") | $2"; }
offloaded() { tier $1 '.local_bytes == 0 and .offloaded_records > 0'; }
metric() { curl -fsS $MUSTER_API/metrics | awk -v name=muster_$1 '$1 == name { printf "%.0f\n", $2 }'; }
balance() { muster cluster balance -o json | jq -c "$1"; }
"#;

#[must_use]
pub fn shell(folder: &Folder, cluster: &Cluster) -> Shell {
    let brokers = Vec::from_iter(cluster.nodes.iter().map(|node| node.kafka.to_string())).join(",");
    Shell::new(folder, &cluster.nodes[0])
        .with(&format!("BROKERS={brokers}{FUNCTIONS}"))
        .with_patience(Duration::from_secs(450))
}
