//! Links from servers that cannot be installed here: Confluent Cloud, Redpanda and Amazon's MSK.

use std::time::{Duration, Instant};

use anyhow::ensure;
use testkit::{Cluster, Folder, Node, Process, Shell, Start, free_port, wait_until};

use crate::support::PATIENCE;

fn imitate(shell: &Shell, kind: &str, port: u16, arguments: &str) -> anyhow::Result<Process> {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/servers/imitations.py");
    let server =
        shell.start(&format!("{kind}-{port}"), &format!("exec python3 {script:?} {kind} {port} {arguments}"))?;
    wait_until(PATIENCE, "the imitation listens", || {
        ensure!(server.output().contains("ready"), "{}", server.last_words());
        Ok(())
    })?;
    Ok(server)
}

fn source(folder: &Folder, flags: &[String]) -> anyhow::Result<Node> {
    let mut node = Node::new("source", folder.path())?;
    node.arguments.extend_from_slice(flags);
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE)?;
    Ok(node)
}

fn copy_schemas(subjects: usize, vendor: &str) {
    Folder::scenario("limited-registry", |folder| {
        let (old, new, port) = (source(folder, &[])?, Cluster::start(folder, 1)?, free_port()?);
        let shell =
            Shell::new(folder, &new.nodes[0]).with("get() { curl -fsS http://$MUSTER_API/schema-registry/$1; }");
        let shell = shell.with_patience(Duration::from_secs(900));
        shell.run("echo FULL >level")?;
        let registry = imitate(&shell, "registry", port, &format!("{subjects} {vendor}"))?;
        let (began, level) = (Instant::now(), format!("get config/s%2F{}", subjects - 1));
        shell.run(&format!("muster link create old --from {} --registry http://127.0.0.1:{port}", old.kafka))?;
        shell.soon_says(&level, "FULL")?;
        let copied = began.elapsed();
        shell.says("get subjects | tr , '\\n' | grep -c s/", &subjects.to_string())?;
        shell.says("get subjects/s%2F0/versions; get 'subjects/s%2F0/versions?deleted=true'", "[2][1,2]")?;
        shell.says(&format!("get schemas/ids/{}", 2 * subjects - 1), &format!("R{}", subjects - 1))?;
        shell.soon_says("muster link status old", "these are not copied: .staging")?;
        shell.fails("get 'schemas/ids/2?subject=:.staging:s'", "404")?;
        shell.run("touch lost")?;
        shell.soon_says("muster link status old", "schemas: the source's registry")?;
        shell.says("get subjects | tr , '\\n' | grep -c s/; rm lost", &subjects.to_string())?;
        // A promotion reads what would otherwise have to wait for its turn.
        shell.says(&format!("echo NONE >level; muster link promote old; {level}"), "NONE")?;
        let (refused, all) = (registry.output().matches("\" 429 ").count(), registry.output().lines().count());
        println!(
            "copied after {copied:.0?}, promoted after {:.0?}; {refused} of {all} requests refused",
            began.elapsed()
        );
        ensure!(refused * 10 < all, "{refused} of {all} requests were refused");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn two_thousand_schemas_come_through_a_rate_limit() {
    copy_schemas(2_000, "confluent");
}

#[test]
fn schemas_come_from_a_registry_without_a_list() {
    copy_schemas(60, "redpanda");
}

#[test]
#[ignore = "part of the long suite"]
fn a_distant_redpanda_with_many_groups_is_a_source() {
    Folder::scenario("redpanda", |folder| {
        let port = free_port()?;
        let (old, new) =
            (source(folder, &[format!("--kafka-advertise=127.0.0.1:{port}")])?, Cluster::start(folder, 1)?);
        let shell = Shell::new(folder, &new.nodes[0]).with(&format!("old() {{ muster --api {} \"$@\"; }}", old.api));
        let _front = imitate(&shell, "broker", port, &old.kafka.to_string())?;
        shell.run(&format!(
            "old topic create orders; old topic create logs; seq 20 | kcat -P -b {} -t orders",
            old.kafka
        ))?;
        // The imitation takes this topic's id away.
        shell.run(&format!(
            "old topic create legacy; muster link create legacy --from 127.0.0.1:{port} --topic legacy"
        ))?;
        shell.soon_says("muster link status legacy", "the source has no id for it")?;
        shell.run("muster link delete legacy")?;
        for group in 0..1_500 {
            old.api()
                .put(&format!("/v1/groups/idle-{group}/offsets"), &serde_json::json!({ "topic": "logs", "to": "0" }))?
                .ok()?;
        }
        shell.run(&format!(
            "old group reset shop --topic orders --to 7; muster link create old --from 127.0.0.1:{port} --topic orders"
        ))?;
        shell.soon_says("muster link status old", "ready")?;
        shell
            .says("muster link status old", "cleanup.policy=, which becomes cleanup.policy=delete, retention.ms=-1")?;
        shell.says("muster topic describe orders", "9223372036854775807")?;
        shell.run("old group reset shop --topic orders --to 13; muster link promote old")?;
        shell.says(&format!("kcat -b {} -G shop -q -c 1 orders", new.nodes[0].kafka), "14")
    });
}

#[test]
fn a_refused_login_says_what_helps() {
    Folder::scenario("refused-logins", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("echo wrong | muster secret put password -")?;
        for (offered, expected) in [
            ("OAUTHBEARER AWS_MSK_IAM", "only logins that links do not support (oauthbearer, aws_msk_iam)"),
            ("GSSAPI PLAIN", "`--mechanism` can be: plain\n"),
            ("SCRAM-SHA-512", "refuses the login: wrong password"),
        ] {
            let port = free_port()?;
            let _broker = imitate(&shell, "doorman", port, offered)?;
            shell.fails(
                &format!("muster link create old --from 127.0.0.1:{port} --user ann --password-secret password"),
                expected,
            )?;
        }
        Ok(())
    });
}
