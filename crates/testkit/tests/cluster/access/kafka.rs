//! Logins and ACLs of Kafka clients: stock clients and tools, with the settings that muster prints.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use rustix::process::{Resource, getrlimit};
use serde_json::Value;
use testkit::raw_kafka::idle_connections;
use testkit::{Cluster, Finished, Folder, Node, Process, Scrape, muster_binary, resident_mib, run, wait_until};

use super::{create_token, create_user, enable, with_password, with_token};
use crate::stock_clients::client::{Client, Clients, Library, java, wait_for};

const LIMIT: Duration = Duration::from_secs(120);
const MECHANISMS: [&str; 4] = ["certificate", "scram-sha-256", "scram-sha-512", "plain"];
/// With all that has to be escaped in Java's settings.
const PASSWORD: &str = r#"pä\ss "word"=#;"#;

fn long_form() -> bool {
    std::env::var_os("TEST_LONG").is_some()
}

/// A cluster, and the folder in which its administrator works.
struct Site<'a> {
    node: &'a Node,
    folder: &'a Path,
}

fn with_site(name: &str, nodes: usize, flags: &[&str], test: impl FnOnce(&Site) -> anyhow::Result<()>) {
    Folder::scenario(name, |folder| {
        let mut cluster = Cluster::prepare(folder, nodes)?;
        cluster.nodes.iter_mut().for_each(|node| node.arguments.extend(flags.iter().map(ToString::to_string)));
        cluster.form()?;
        std::fs::write(folder.path().join("password"), PASSWORD)?;
        let site = Site { node: &cluster.nodes[0], folder: folder.path() };
        site.muster("topic create shop-orders --partitions 3")?;
        test(&site)?;
        ensure!(cluster.nodes.iter().all(|node| !node.log().contains("pä")), "a password was logged");
        Ok(())
    });
}

impl Site<'_> {
    /// What the command prints.
    fn muster(&self, words: &str) -> anyhow::Result<String> {
        let (mut command, logs) = (Command::new(muster_binary()?), tempfile::tempdir()?);
        command.current_dir(self.folder).args(words.split_whitespace()).args(["--api", &self.node.api.to_string()]);
        let finished = Process::start(&mut command, "muster", logs.path())?.wait(LIMIT)?;
        ensure!(finished.status.success(), "muster {words}: {}", finished.text());
        Ok(String::from_utf8(finished.stdout)?)
    }

    fn wait_printed(&self, words: &str, texts: &[&str]) -> anyhow::Result<()> {
        wait_until(LIMIT, &format!("muster {words} prints {texts:?}"), || ensure_has(&self.muster(words)?, texts))
    }

    /// Saves what `client-config` prints: for a library's program, or else for kcat.
    fn settings(&self, user: &str, library: Option<Library>, mechanism: &str) -> anyhow::Result<PathBuf> {
        let password = if mechanism == "certificate" { "" } else { "--password-file password" };
        let print = |rest| self.muster(&format!("user client-config {user} --mechanism {mechanism} {password} {rest}"));
        let text = match library {
            Some(Library::Java | Library::Java3) => print("--for java")?,
            Some(_) => {
                serde_json::from_str::<Value>(&print("--for librdkafka --output json")?)?["settings"].to_string()
            }
            None => print("--for librdkafka")?,
        };
        let path = self.folder.join(format!("{user}-{library:?}-{mechanism}"));
        std::fs::write(&path, text)?;
        Ok(path)
    }

    fn clients(&self, library: Library) -> Clients<'_> {
        Clients::at(library, self.node.kafka.to_string(), self.folder)
    }

    fn metric(&self, token: &str, name: &str, labels: &[(&str, &str)]) -> anyhow::Result<f64> {
        Scrape::parse(&with_token(self.node, token).text("/metrics")?.body)?.value(name, labels)
    }
}

fn kcat(settings: &Path, words: &str) -> anyhow::Result<Finished> {
    let settings = settings.display().to_string();
    run("kcat", &["-F", &settings].into_iter().chain(words.split(' ')).collect::<Vec<_>>(), Stdio::null(), LIMIT)
}

fn ensure_has(printed: &str, texts: &[&str]) -> anyhow::Result<()> {
    ensure!(texts.iter().all(|text| printed.contains(text)), "expected {texts:?} in:\n{printed}");
    Ok(())
}

/// Waits until each client has written or read some more records.
fn wait_progress(clients: &mut [Client]) -> anyhow::Result<()> {
    let before: Vec<usize> = clients.iter().map(|client| client.lines().len()).collect();
    wait_for("the clients make progress", clients, |clients| {
        let stuck = clients.iter().zip(&before).find(|(client, before)| client.lines().len() < *before + 3);
        stuck.map_or(Ok(()), |(client, _)| Err(anyhow::anyhow!("one does not:\n{}", client.log())))
    })
}

#[test]
fn producers_run_through_a_trial_without_an_error() {
    with_site("kafka-trial", 3, &[], |site| {
        let mut clients = site.clients(Library::ConfluentKafka);
        let mut old = [clients.start("produce", "shop-orders", "", "")?];
        wait_progress(&mut old)?;
        let logged = old[0].log();
        ensure_has(&site.muster("access enable --trial")?, &["rdkafka"])?;
        wait_progress(&mut old)?;
        ensure_has(&site.muster("status")?, &["rdkafka"])?;

        site.muster("user create shop --role operator:shop- --password-file password")?;
        clients.with_login(site.settings("shop", Some(Library::ConfluentKafka), "scram-sha-512")?);
        let mut new = [clients.start("produce", "shop-orders", "", "")?];
        wait_progress(&mut new)?;
        wait_progress(&mut old)?;
        ensure!(old[0].log() == logged, "the producer noticed: {}", old[0].log());

        site.muster("access enable")?;
        site.wait_printed("audit --output json", &["a login is required"])?;
        wait_progress(&mut new)?;
        new[0].stop()
    });
}

#[test]
#[ignore = "part of the long suite"]
fn stock_clients_log_in_with_each_mechanism() {
    use Library::*;
    with_site("kafka-mechanisms", 1, &[], |site| {
        enable(site.node)?;
        site.muster("user create shop --role operator:shop- --password-file password")?;
        let (mut clients, token) = (site.clients(Java), create_token(site.node, "ci", "operator:shop-")?);
        let libraries = [Java, ConfluentKafka, Java3, KafkaPython, FranzGo, Sarama, KafkaJs];
        for library in libraries.into_iter().take(if long_form() { usize::MAX } else { 2 }) {
            let mut produce = |settings: &Path| {
                let mut producer =
                    [clients.of(library).with_login(settings.into()).start("produce", "shop-orders", "", "")?];
                wait_progress(&mut producer).with_context(|| settings.display().to_string())
            };
            MECHANISMS.iter().try_for_each(|mechanism| produce(&site.settings("shop", Some(library), mechanism)?))?;
            if matches!(library, ConfluentKafka | FranzGo | Sarama | KafkaJs) {
                let path = site.settings("shop", Some(library), "plain")?;
                let mut settings: Value = serde_json::from_slice(&std::fs::read(&path)?)?;
                settings["sasl.mechanism"] = "OAUTHBEARER".into();
                settings["sasl.password"] = token.as_str().into();
                std::fs::write(&path, settings.to_string())?;
                produce(&path).context("with a token")?;
            }
        }
        let all: Vec<PathBuf> =
            MECHANISMS.iter().map(|it| site.settings("shop", None, it)).collect::<Result<_, _>>()?;
        for settings in &all {
            let read = kcat(settings, "-C -t shop-orders -p 0 -o beginning -c 1 -m 60")?;
            ensure!(read.stdout == b"0\n", "{}: {}", settings.display(), read.text());
        }
        site.muster("user delete shop")?;
        for settings in &all {
            ensure!(!kcat(settings, "-L -m 1")?.status.success(), "{} still works", settings.display());
        }
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn kafkas_tools_manage_users_and_acls() {
    with_site("kafka-acls", 1, &[], |site| {
        enable(site.node)?;
        let admin = site.settings("admin", Some(Library::Java), "certificate")?.display().to_string();
        let tool = |name, words: &str| {
            let words: Vec<&str> = words.split(' ').chain(["--command-config", &admin]).collect();
            java()?.tool(name, site.node.kafka, &words)
        };
        std::fs::write(site.folder.join("password"), "from-the-tool")?;
        tool(
            "ConfigCommand",
            "--alter --user ann --add-config SCRAM-SHA-256=[iterations=8192,password=from-the-tool]",
        )?;
        ensure_has(&tool("ConfigCommand", "--describe --user ann")?, &["SCRAM-SHA-256=iterations=8192"])?;
        with_password(site.node, "ann", "from-the-tool").get("/v1/whoami")?.ok()?;
        let ann = site.settings("ann", None, "scram-sha-256")?;
        let read = || kcat(&ann, "-C -t shop-orders -e -m 60");
        ensure_has(&read()?.text(), &["Topic authorization failed"])?;
        let missing = "allow ann describe on topic shop-orders";
        wait_until(LIMIT, "the refusal is logged", || ensure_has(&site.node.log(), &[missing]))?;

        let rule = "--allow-principal User:ann --consumer --topic shop- --group ann --resource-pattern-type prefixed";
        tool("AclCommand", &format!("--add {rule}"))?;
        ensure!(read()?.status.success(), "the ACL has no effect");
        ensure_has(&site.muster("acl list --topic shop-orders")?, &["ann", "read", "prefixed"])?;
        let denial = "* --deny --operation read --topic shop-orders --host 127.0.0.1";
        site.muster(&format!("acl add {denial}"))?;
        ensure_has(&read()?.text(), &["Topic authorization failed"])?;
        let listed = tool("AclCommand", "--list --topic shop-orders --resource-pattern-type match")?;
        ensure_has(&listed, &["User:*, host=127.0.0.1, operation=READ, permissionType=DENY", "User:ann"])?;

        // Her ACLs reach beyond the prefix of this admin, who must therefore not be able to become her.
        let narrow = with_password(site.node, "narrow", &create_user(site.node, "narrow", &["admin:a"])?);
        let taken = narrow.post("/v1/users/ann/client-config", &serde_json::json!({ "for": "java" }))?;
        ensure!(taken.status == 403, "status {}", taken.status);

        site.muster(&format!("acl remove {denial}"))?;
        tool("AclCommand", &format!("--remove --force {rule}"))?;
        ensure_has(&site.muster("acl list")?, &["no ACLs"])?;
        let audited =
            [missing, "denied by the ACL", "AlterUserScramCredentials", "CreateAcls", "DeleteAcls", "acl.add"];
        site.wait_printed("audit --output json", &audited)
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_pattern_follows_rights_across_reauthentication() {
    with_site("kafka-pattern", 1, &["--kafka-reauthenticate-after", "2s"], |site| {
        // The consumer subscribes to `.hop-orders`.
        for topic in ["shop-orders", "chop-orders"] {
            site.node.kcat().produce(topic, [(&b"key"[..], topic.as_bytes())], &[], &[])?;
        }
        enable(site.node)?;
        site.muster("user create ann --role viewer:shop- --password-file password")?;
        let mut clients = site.clients(Library::Java);
        clients.with_login(site.settings("ann", Some(Library::Java), "scram-sha-512")?);
        let mut member = [clients.start("consume", "shop-orders", "shop-readers", "consumer")?];
        wait_for("it reads its topic", &mut member, |it| ensure_has(&it[0].lines().concat(), &["shop-orders"]))?;
        let group = site.muster("group describe shop-readers --output json")?;
        ensure!(!group.contains("chop-orders") && member[0].lines().len() == 1, "{group}");
        site.muster("acl add ann --operation read --topic chop-orders")?;
        wait_for("it reads the other too", &mut member, |it| ensure_has(&it[0].lines().concat(), &["chop-orders"]))?;
        let token = create_token(site.node, "metrics", "viewer")?;
        wait_for("it logs in more often than it connects", &mut member, |_| {
            let connections = site.metric(&token, "muster_kafka_connections_accepted_total", &[])?;
            let logins = site.metric(&token, "muster_kafka_request_seconds_count", &[("api", "SaslHandshake")])?;
            ensure!(logins > connections, "{connections} connections");
            Ok(())
        })?;
        member[0].stop()
    });
}

#[test]
#[ignore = "part of the long suite"]
fn idle_strangers_lock_nobody_out() {
    with_site("kafka-strangers", 1, &[], |site| {
        enable(site.node)?;
        let (admin, pid) = (site.settings("admin", None, "certificate")?, site.node.pid().context("it does not run")?);
        let files = getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX);
        let (count, before) = (if files >= 16_384 { 10_000 } else { files as usize / 4 }, resident_mib(pid));
        let _strangers = idle_connections(site.node.kafka, count)?;
        let grown = resident_mib(pid).saturating_sub(before);
        eprintln!("{count} connections without a login take {grown} MiB");
        ensure!(grown <= 100, "they take {grown} MiB");
        ensure_has(&kcat(&admin, "-L -m 60")?.text(), &["shop-orders"])?;
        let token = create_token(site.node, "metrics", "viewer")?;
        wait_until(LIMIT, "strangers are disconnected", || {
            let open = site.metric(&token, "muster_kafka_connections", &[])?;
            ensure!(open <= if long_form() { 0.0 } else { 4_096.0 }, "{open} are open");
            Ok(())
        })?;
        ensure!(site.node.log().matches("refused a Kafka client").count() < 100, "the log was flooded");
        Ok(())
    });
}
