//! Renewal, and the operator's own files.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::ensure;
use testkit::{Cluster, Folder, Node, Shell, Start, Trickle, wait_until};

use super::background;
use crate::access::{create_user, enable};
use crate::support::{PATIENCE, wait_tolerant, wait_voters};

const KAFKA_SETTINGS: &str = "security.protocol=ssl ssl.ca.location=DIR/ca.pem ssl.certificate.location=DIR/app.pem \
                              ssl.key.location=DIR/app.pem ssl.endpoint.identification.algorithm=https \
                              message.timeout.ms=120000 linger.ms=50 topic.metadata.refresh.interval.ms=2000";

/// The certificate of the node's Kafka listener, if `ca.pem` vouches for it now.
fn verified_certificate(shell: &Shell, node: &Node) -> anyhow::Result<String> {
    let verify = "-CAfile ca.pem -verify_return_error -x509_strict -verify_ip 127.0.0.1";
    let connect = format!("openssl s_client -connect {} {verify} > said 2>&1", node.kafka);
    shell.run(&format!("{connect}; sed -n '/BEGIN CERT/,/END CERT/p' said"))
}

#[test]
fn a_node_renews_its_certificate() {
    Folder::scenario("tls-renewal-short", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].arguments = vec!["--tls-certificate-lifetime=10s".to_owned()];
        cluster.form()?;
        let node = &cluster.nodes[0];
        let shell = Shell::new(folder, node);
        enable(node)?;
        shell.run("muster tls export > ca.pem")?;
        let first = wait_until(PATIENCE, "it has a certificate", || verified_certificate(&shell, node))?;
        wait_until(PATIENCE, "it has another certificate", || {
            ensure!(verified_certificate(&shell, node)? != first, "it has the first one");
            Ok(())
        })
    });
}

#[test]
#[ignore = "part of the long suite, needs an idle machine"]
fn nodes_renew_their_certificates_under_load() {
    Folder::scenario("tls-renewal", |folder| {
        // By its third certificate, a node's first one has expired.
        let (lifetime, each) = if testkit::is_full() { (60, 5) } else { (16, 3) };
        let mut cluster = Cluster::prepare(folder, 3)?;
        for node in &mut cluster.nodes {
            node.arguments = vec![format!("--tls-certificate-lifetime={lifetime}s")];
        }
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        let first = &cluster.nodes[0];
        wait_tolerant(first)?;
        let shell = Shell::new(folder, first).with("get() { curl -fsSN --cacert ca.pem --cert app.pem https://$1; }");
        shell.run("muster topic create load")?;
        wait_voters(first, "load", 3)?;
        enable(first)?;
        create_user(first, "app", &["operator"])?;
        shell.run("muster tls export > ca.pem; muster tls issue app > app.pem")?;
        let directory = folder.path().display().to_string();
        let settings: Vec<_> = KAFKA_SETTINGS.split(' ').map(|setting| setting.replace("DIR", &directory)).collect();
        let settings: Vec<_> = settings.iter().map(String::as_str).collect();
        let producer = Trickle::start_with(&cluster.kcat(), "load", 0, "load", &settings)?;
        let mut watch =
            background(&shell, "watch", &format!("get {}/v1/kv-changes", cluster.nodes[2].api), "watching")?;

        let (mut seen, mut handshakes) = (BTreeSet::new(), 0);
        let deadline = Instant::now() + 5 * PATIENCE;
        while seen.len() < 3 * each {
            ensure!(Instant::now() < deadline, "three nodes had {} certificates", seen.len());
            cluster.nodes.iter().try_for_each(|node| {
                seen.insert(verified_certificate(&shell, node)?);
                handshakes += 2;
                shell.says(&format!("get {}/v1/whoami", node.api), "certificate")
            })?;
        }
        let written: BTreeSet<_> = producer.stop()?.values().collect();
        let flags: Vec<_> = settings.iter().flat_map(|setting| ["-X", setting]).chain(["-e"]).collect();
        ensure!(written == cluster.kcat().consume_with("load", &flags)?.iter().map(|record| record.text()).collect());
        eprintln!("{} certificates, {handshakes} handshakes, {} records", seen.len(), written.len());
        watch.ensure_running()?;
        lose_quorum(&mut cluster, &shell)
    });
}

/// A node that restarts alone has a certificate, admits the host's administrator, and nobody without a login.
fn lose_quorum(cluster: &mut Cluster, shell: &Shell) -> anyhow::Result<()> {
    let follower = usize::from(cluster.nodes[0].cli_json(&["status"])?["meta"]["leader"] == "node1");
    cluster.nodes.iter_mut().try_for_each(|node| node.kill())?;
    cluster.nodes[follower].start(&Start::Up)?;
    let shell = shell.with(&format!("MUSTER_API={}", cluster.nodes[follower].api));
    shell.soon_says("muster whoami", "local")?;
    shell.soon_says("get $MUSTER_API/healthz", "ok")?;
    shell.fails("curl -fsS $MUSTER_API/v1/status", "error")
}

const OWN_FILES: &str = r#"
issue() { openssl req -x509 -nodes -days 90 -subj /CN=$1 -addext subjectAltName=DNS:$1.test -keyout $1.key -out $1.pem \
    -addext basicConstraints=CA:FALSE -newkey $2; }
serves() { curl -fsS --cacert $1.pem --connect-to ::$MUSTER_API $2 https://$1.test/healthz; }
"#;

#[test]
fn own_files_are_reloaded_and_watched() {
    Folder::scenario("tls-files", |folder| {
        let mut node = Cluster::prepare(folder, 1)?.nodes.remove(0);
        let shell = Shell::new(folder, &node).with(OWN_FILES);
        shell.run("issue one rsa:2048; issue two ed25519; cp one.pem own.pem")?;
        let file = |flag: &str, name: &str| format!("--tls-{flag}={}", folder.path().join(name).display());
        node.arguments =
            vec![file("certificate", "own.pem"), file("key", "own.key"), "--api-advertise=one.test:1".into()];
        for (prepare, reason) in [
            ("true", "cannot read"),
            ("mkfifo own.key", "must be a PEM file"),
            ("cp two.key own.key", "does not belong"),
            ("openssl pkey -in one.key -aes128 -passout pass:test -out own.key", "passphrase"),
        ] {
            shell.run(&format!("rm -f own.key; {prepare}"))?;
            let ended = node.start_again(&Start::Up)?;
            ensure!(!ended.status.success() && ended.text().contains(reason), "{}", ended.text());
        }
        shell.run("sed 's/$/\\r/' one.key | iconv -t UTF-16 > own.key")?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        shell.soon_says("serves one; serves one '--tls-max 1.2'; ! muster status | grep certificate", "ok")?;

        shell.says("cp two.pem own.pem; muster status; serves one", "the previous certificate stays in use")?;
        shell.run("ln -sf two.key own.key")?;
        shell.soon_says("serves two", "ok")?;
        shell.says("muster status", "is not valid for one.test")?;

        // Logins pin the cluster's authority, whatever other clients are shown.
        let password = enable(&node)?;
        shell.says(&format!("echo {password} | muster login --user admin; serves two; muster whoami"), "token")?;
        shell.run(
            "muster tls issue admin --expires-in-s 1h > soon.pem; ln -sf soon.pem own.key; ln -sf soon.pem own.pem",
        )?;
        shell.says("muster status", "own.pem expires in")?;
        shell.says("muster status", "the client certificate of admin expires in")
    });
}

const COMPANY: &str = r#"
new() { openssl req -x509 -nodes -days 9 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout $1.key -out $1.pem -subj $2; }
client() { new $1 "/O=Company/CN=$2 -CA $3.pem -CAkey $3.key -addext basicConstraints=CA:FALSE"; cat $1.key >> $1.pem; }
revoke() {
    printf '[ca]\ndefault_ca=ca\ndatabase=index\ncrlnumber=number\ndefault_md=sha256\n' > ca.cnf; touch index; echo 01 > number
    for step in "-revoke $1.pem" "-gencrl -crldays 9"; do openssl ca -config ca.cnf -cert company.pem -keyfile company.key $step; done
}
whoami() { curl -sS --fail-with-body --cacert ca.pem --cert $1.pem https://$MUSTER_API/v1/whoami; }
write() { echo x | kcat -b $KAFKA -P -t $2 -X security.protocol=ssl -X ssl.ca.location=ca.pem \
    -X ssl.certificate.location=$1.pem -X ssl.key.location=$1.pem; }
"#;

#[test]
fn client_certificates_of_an_own_authority_log_in() {
    Folder::scenario("tls-client-ca", |folder| {
        let mut node = Cluster::prepare(folder, 1)?.nodes.remove(0);
        let shell = Shell::new(folder, &node).with(&format!("KAFKA={}{COMPANY}", node.kafka));
        shell.run(
            "new company /CN=company; new other /CN=other; cp company.pem clients.pem
            client app app company; client lost app company; client nobody nobody company; client foreign app other",
        )?;
        node.arguments = vec![format!("--tls-client-ca={}", folder.path().join("clients.pem").display())];
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        enable(&node)?;
        create_user(&node, "app", &["operator:shop-"])?;
        shell.soon_says("muster tls export > ca.pem; whoami lost", "\"app\"")?;
        shell.run("write app shop-orders")?;
        shell.fails("write app payroll", "authorization failed")?;
        shell.fails("whoami nobody", "its common name is not a user")?;
        shell.fails("whoami foreign", "curl: ")?;

        // The cluster's own certificates stay revocable, even if the file lists their authority.
        shell.run("cat ca.pem >> clients.pem; revoke lost >> clients.pem; muster tls status")?;
        shell.fails("whoami lost", "curl: ")?;
        shell.says("muster tls issue app > issued.pem; whoami issued", "certificate")?;
        shell.says("muster tls revoke app; ! whoami issued", "was revoked")?;
        shell.says("whoami app", "certificate")?;
        shell.says("muster user delete app; ! whoami app", "is not a user")
    });
}
