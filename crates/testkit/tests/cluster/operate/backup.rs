//! Backups: made while the cluster works, restored in whole and in part, and refused when they are not sound.

mod bad_input;
mod busy;
mod flaws;
mod parts;
mod s3;
mod seaweedfs;
mod whole;

use anyhow::Context;
use serde_json::Value;
use testkit::{Folder, Node, Shell};

const PASSPHRASE: &str = "a passphrase that no log may show";

fn is_long() -> bool {
    std::env::var_os("TEST_LONG").is_some()
}

/// With `$KAFKA`, the file `passphrase`, and two functions: `records TOPIC` prints all that a consumer gets of a topic,
/// and `random TOPIC MIB` writes so much that cannot be compressed.
fn shell(folder: &Folder, node: &Node) -> Shell {
    Shell::new(folder, node).with(&format!(
        r#"KAFKA={}; echo '{PASSPHRASE}' > passphrase
        records() {{
            kcat -b $KAFKA -C -q -e -Z -X check.crcs=true -t "$1" -f '%p %o %T %k [%h] %s\n' > "records.$$"
            sort -s -n -k1,1 "records.$$"
        }}
        random() {{ head -c $(($2 * 768))K /dev/urandom | base64 -w 1000 | kcat -b $KAFKA -P -t "$1"; }}"#,
        node.kafka
    ))
}

/// The last item that a command prints as JSON.
fn json(shell: &Shell, command: &str) -> anyhow::Result<Value> {
    let text = shell.run(&format!("{command} -o json"))?;
    let last = serde_json::Deserializer::from_str(&text).into_iter().last();
    last.with_context(|| format!("`{command}` printed nothing"))?.with_context(|| text.clone())
}

/// Writes random bytes into the file of a volume that no VM has, at these MiB.
fn scribble(shell: &Shell, volume: &str, places: &str) -> anyhow::Result<()> {
    let file = file_of(shell, volume)?;
    let dd = format!("dd if=/dev/urandom of={file} bs=1M count=1 seek=$at conv=notrunc status=none");
    shell.run(&format!("for at in {places}; do {dd}; done")).map(drop)
}

fn file_of(shell: &Shell, volume: &str) -> anyhow::Result<String> {
    Ok(json(shell, &format!("muster volume inspect {volume}"))?["file"].as_str().context("it has no file")?.to_owned())
}
