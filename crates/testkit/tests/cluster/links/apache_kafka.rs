//! Links whose source is Apache Kafka.

use testkit::{Cluster, Folder, Kafka, Shell, Signal, free_port};

use super::{shell, status_says};
use crate::stock_clients::client::{Clients, Library, java};

const SINGLE_BROKER: [(&str, &str); 3] = [
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
];

pub(super) fn start_kafka(folder: &Folder, settings: &[(&str, &str)]) -> anyhow::Result<Kafka> {
    Kafka::start_light(
        &java()?,
        folder,
        1,
        &Vec::from_iter(SINGLE_BROKER.iter().chain(settings).map(|(key, value)| (*key, (*value).to_owned()))),
    )
}

#[test]
#[ignore = "part of the long suite"]
fn transactions_compaction_and_retention_are_followed_and_losses_are_noticed() {
    Folder::scenario("link-kafka", |folder| {
        let settings = [
            ("log.retention.hours", "1000"),
            ("log.cleaner.backoff.ms", "200"),
            ("log.retention.check.interval.ms", "500"),
            ("log.initial.task.delay.ms", "0"),
            ("auto.create.topics.enable", "false"),
        ];
        let mut old = start_kafka(folder, &settings)?;
        let mut new = Cluster::start(folder, 1)?;
        let shell = shell(folder, old.addresses[0], &new.nodes[0])?;
        shell.run("client $OLD create orders 3 && client $OLD transact orders commit abort commit abort && client $OLD trim orders 1 &&
            client $OLD create table 1 cleanup.policy=compact segment.ms=100 min.cleanable.dirty.ratio=0 &&
            client $OLD transact table commit abort commit && echo 3: | kcat -b $OLD -P -K: -Z -t table &&
            client $OLD create brief 1 retention.ms=15000 && seq 5 | kcat -b $OLD -P -t brief &&
            client $OLD create large 1 max.message.bytes=9000000 && seq 1000000 > file && kcat -b $OLD -P -t large -X message.max.bytes=9000000 file")?;
        shell.soon_says("date +%N:x | kcat -b $OLD -P -K: -t table; dump $OLD table | grep -c commit", "9\n")?;
        shell.run("client $OLD commit billing table 30 && seq 9 | kcat -b $OLD -P -t first && muster link create old --from $OLD")?;
        shell.soon_says("same orders table large first", "alike")?;
        shell.soon_says("client $NEW position billing table", "at 30.")?;
        shell.soon_says("client $OLD commit billing table 24; client $NEW position billing table", "at 24.")?;
        shell.soon_says("kcat -b $NEW -Q -t brief:0:-2", "offset 5")?;

        shell.run("client $OLD grow orders 5 && client $OLD transact orders commit open")?;
        shell.fails("muster link promote old", "the open transaction \"till\"")?;
        shell.run("client $OLD transact orders commit && client $OLD delete large && client $OLD create large 1")?;
        status_says(&shell, "topic large: the source has recreated it")?;

        // The broker loses records that it had not synced, and gets others for the same offsets before the link looks.
        new.nodes[0].signal(Signal::Stop)?;
        old.processes.clear();
        shell.run(&format!("truncate -s 0 {}/first-0/*.log", old.data_dir(0).display()))?;
        old.processes.push(old.start_node(0)?);
        shell.soon_says("seq 11 19 | kcat -b $OLD -P -t first && echo written", "written")?;
        shell.run("seq 5 | kcat -b $OLD -P -t brief && client $OLD trim brief 10")?;
        new.nodes[0].signal(Signal::Continue)?;
        status_says(
            &shell,
            "topic first has stopped: in partition 0, the source has lost its records from offset 0 on",
        )?;
        status_says(&shell, "deleted offsets 5 to 9 of brief/0")?;
        shell.says("muster status || true", "deleted records before they were copied")?;

        shell.run("muster topic delete first large && muster link promote old")?;
        shell.says("same orders table first", "alike")?;
        shell.says("muster export", "3600000000")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_link_logs_in_over_tls_and_copies_acls() {
    Folder::scenario("link-login", |folder| {
        let new = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &new.nodes[0]);
        shell.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout ca.key -out ca.pem &&
            openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=peer -keyout peer.key -out peer.crt -CA ca.pem -CAkey ca.key \
                -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE && cat peer.key peer.crt > peer.pem &&
            muster secret put ca - < ca.pem && muster secret put own - < peer.pem &&
            echo right | muster secret put right - && echo wrong | muster secret put wrong -")?;
        let mut old = start_kafka(folder, &[])?;
        let tool = |old: &Kafka, name, arguments: &str| {
            java()?.tool(name, old.addresses[0], &Vec::from_iter(arguments.split(' ')))
        };
        let port = free_port()?;
        old.processes.clear();
        shell.run(&format!(r#"sed -i 's|listeners=.*|&,SASL_SSL://127.0.0.1:{port}|' kafka1-1.properties; cat >> kafka1-1.properties <<END
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
connections.max.reauth.ms=3000
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512
listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_link="right";
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_ssl.ssl.client.auth=required
ssl.keystore.type=PEM
ssl.keystore.location=$PWD/peer.pem
ssl.truststore.type=PEM
ssl.truststore.location=$PWD/ca.pem
END"#))?;
        old.processes.push(old.start_node(0)?);
        let shell = super::shell(folder, old.addresses[0], &new.nodes[0])?;
        shell.soon_says("seq 9 | kcat -b $OLD -P -t first && echo written", "written")?;
        shell.run("client $OLD password link right && client $OLD commit billing first 4")?;
        tool(
            &old,
            "AclCommand",
            "--add --allow-principal User:link --operation Read --operation DescribeConfigs --topic *",
        )?;

        let create = format!("muster link create old --from 127.0.0.1:{port}");
        shell.fails(&create, "--tls")?;
        shell.fails(&format!("{create} --tls"), "unknown authority")?;
        let create = format!("{create} --tls --ca-secret ca --certificate-secret own");
        shell.fails(&create, "--user")?;
        shell.fails(&format!("{create} --user link --password-secret wrong"), "refuses the login")?;
        shell.fails(
            &format!("{create} --user link --password-secret right --mechanism scram-sha-256"),
            "scram-sha-512",
        )?;
        shell.run(&format!("{create} --user link --password-secret right"))?;
        shell.fails("muster secret delete right", "link old")?;
        status_says(&shell, "ACLs: the link's user lacks a right")?;
        tool(&old, "AclCommand", "--add --allow-principal User:link --operation Describe --cluster --group *")?;
        shell.run("muster acl add '*' --deny --operation write --topic own")?;
        tool(&old, "AclCommand", "--add --deny-principal User:* --operation Write --topic own")?;
        tool(&old, "AclCommand", "--add --deny-principal User:former --operation Write --topic first")?;
        shell.soon_says("muster acl list", "former")?;
        tool(&old, "AclCommand", "--remove --force --deny-principal User:* --operation Write --topic own")?;
        tool(&old, "AclCommand", "--remove --force --deny-principal User:former --operation Write --topic first")?;
        shell.run(
            "muster link update old --mechanism plain && seq 9 | kcat -b $OLD -P -t first && muster link promote old",
        )?;
        shell.says("muster acl list", "own")?;
        shell.says("! muster acl list | grep former && same first && client $NEW position billing first", "at 4.")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_streams_application_moves_without_counting_twice() {
    Folder::scenario("link-streams", |folder| {
        let mut old = Kafka::start_light(&java()?, folder, 3, &[("default.replication.factor", "3".into())])?;
        let new = Cluster::start(folder, 3)?;
        let shell = shell(folder, old.addresses[0], &new.nodes[0])?.with("
            write() { seq 100 | sed 's/$/:pack my box/' | kcat -b $1 -P -K: -t lines -X enable.idempotence=true; }
            counted() { seq $2 > right; kcat -b $1 -C -q -e -t lines-counts -f '%k %s\\n' | sed -n 's/^box //p' | cmp - right && echo once; }");
        shell.run("client $OLD create lines 3 && client $OLD create lines-counts 3 && muster link create old --from $OLD && write $OLD")?;
        let start = |broker: std::net::SocketAddr| {
            let home = folder.path().join(broker.port().to_string());
            std::fs::create_dir(&home)?;
            Clients::at(Library::Streams, broker.to_string(), &home).start("count", "lines", "counter", "")
        };
        let mut application = start(old.addresses[0])?;
        shell.soon_says("counted $OLD 100", "once")?;
        status_says(&shell, "group \"counter\" is active")?;
        old.processes.pop();
        shell.run("write $OLD")?;
        shell.soon_says("counted $OLD 200", "once")?;
        application.stop()?;
        shell.run("write $OLD")?;
        status_says(&shell, " ready ")?;
        shell.says(
            "muster link promote old && same lines lines-counts counter-counts-changelog && write $NEW",
            "alike",
        )?;
        let mut application = start(new.nodes[0].kafka)?;
        shell.soon_says("counted $NEW 400", "once")?;
        application.stop()
    });
}
