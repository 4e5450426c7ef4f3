//! Links, from another muster and from Apache Kafka.

mod apache_kafka;
mod failover;
mod positions;
mod standby;

use std::net::SocketAddr;
use std::time::Duration;

use testkit::{Folder, Node, Shell};

use crate::stock_clients::client::installed;

/// `same` compares all that consumers of committed records get from `$OLD` and `$NEW`.
const FUNCTIONS: &str = r#"
dump() { kcat -b $1 -C -q -e -Z -X fetch.wait.max.ms=20 -t $2 -f '%p %o %T %k %h %s\n' | sort; }
same() { for topic; do dump $OLD $topic > old && dump $NEW $topic > new && test -s old && cmp old new || return 1; done; echo alike; }
"#;

/// The definition of the shell function `client`, which runs `client.py`.
pub fn client() -> anyhow::Result<String> {
    let python = installed("python")?.join("bin/python");
    let client = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/links/client.py");
    Ok(format!("client() {{ {python:?} {client:?} \"$@\"; }}"))
}

fn shell(folder: &Folder, old: SocketAddr, new: &Node) -> anyhow::Result<Shell> {
    let prelude = format!("OLD={old}; NEW={}; {}{FUNCTIONS}", new.kafka, client()?);
    Ok(Shell::new(folder, new).with(&prelude).with_patience(Duration::from_secs(300)))
}

fn status_says(shell: &Shell, text: &str) -> anyhow::Result<()> {
    shell.soon_says("muster link status old", text)
}
