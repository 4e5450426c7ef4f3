//! Every kind of outgoing connection, against real servers with certificates from the usual recipes. The row for builds is in
//! `vms/builds.rs`, because it needs a guest.

use anyhow::Context;
use testkit::{Cluster, Folder, Kafka, Node, Process, Shell, Start, seaweedfs, squid};

use crate::stock_clients::client::{installed, java};
use crate::support::{PATIENCE, isolated};

/// `web` comes from the manual of Docker's registry, `broker` from keytool alone, and `classic` and `client` from the recipe in
/// older manuals of Kafka.
const CERTIFICATES: &str = r#"
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=web -addext subjectAltName=DNS:server.test -keyout web.key -out web.pem
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=authority -keyout ca.key -out ca.pem
key() { keytool -J-XX:TieredStopAtLevel=1 -noprompt -storepass secret "$@"; }
for name in broker classic; do key -genkeypair -keystore $name.p12 -alias own -keyalg RSA -dname CN=server.test; done
key -exportcert -rfc -keystore broker.p12 -alias own >broker.pem
key -certreq -keystore classic.p12 -alias own >classic.csr
openssl req -newkey rsa:2048 -nodes -subj /CN=link -keyout client.key -out client.csr
for name in classic client; do openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -in $name.csr -out $name.pem; done
key -importcert -keystore classic.p12 -alias authority -file ca.pem
key -importcert -keystore classic.p12 -alias own -file classic.pem
echo 127.0.0.1 localhost node1 server.test >hosts; mount --bind hosts /etc/hosts
echo madeupsecret >s3-secret; echo a made-up passphrase >passphrase
"#;
const FILL: &str = r#"
curl -fsS --cacert web.pem --aws-sigv4 aws:amz:us-east-1:s3 -u MADEUPID:madeupsecret -H x-amz-content-sha256:UNSIGNED-PAYLOAD \
    -X PUT https://server.test:9000/saved || [ -e layout ]
rm -rf layout; umoci init --layout layout; umoci new --image layout:1; umoci insert --image layout:1 hosts /hosts
skopeo copy -q --dest-tls-verify=false oci:layout:1 docker://server.test:5000/shop:1
curl -fsS -H content-type:application/json -d '{"schema": "\"int\""}' http://$SOURCE_API/schema-registry/subjects/orders/versions
"#;
const TLS_FRONT: &str = "fork,reuseaddr,bind=127.0.0.1,cert=web.pem,key=web.key,verify=0";

struct Kind {
    port: u16,
    /// Runs once for each node.
    prepare: &'static str,
    /// Says `success`, or why the server was not reached. It is repeated until it does.
    attempt: &'static str,
    success: &'static str,
}

const KINDS: [Kind; 8] = [
    Kind {
        port: 5000,
        prepare: "",
        attempt: "muster image pull server.test:5000/shop:1 --name shop && echo pulled",
        success: "pulled",
    },
    Kind {
        port: 9000,
        prepare: "",
        attempt: "muster backup create --store s3://saved/backups --endpoint https://server.test:9000 --access-key-id MADEUPID \
                  --secret-access-key-file s3-secret --passphrase-file passphrase && echo saved",
        success: "saved\n",
    },
    Kind {
        port: 9000,
        prepare: "echo MADEUPID:madeupsecret | muster secret put s3 -",
        attempt: "muster tier configure s3://saved/tier --endpoint https://server.test:9000 --keys-secret s3 && echo configured",
        success: "configured\n",
    },
    Kind {
        port: 9093,
        prepare: "",
        attempt: "muster link create kafka --from server.test:9093 --tls; muster link status kafka",
        success: "first",
    },
    Kind {
        port: 8081,
        prepare: "muster link create schemas --from $SOURCE --registry https://server.test:8081/schema-registry",
        attempt: "muster link status schemas; muster schema list",
        success: "orders",
    },
    Kind {
        port: 8443,
        prepare: "rm -f posted; muster webhook create hook https://server.test:8443/events --event topic; muster topic create news",
        attempt: "muster webhook list; cat posted",
        success: "topic.created",
    },
    Kind {
        port: 3000,
        prepare: "muster access enable --trial",
        attempt: "muster sso configure https://server.test:3000 --client-id public && echo configured",
        success: "configured\n",
    },
    Kind {
        port: 14000,
        prepare: "muster app deploy shop --replicas 0 --host shop.test --tls acme -- true",
        attempt: "muster app inspect shop; muster app inspect shop -o json | grep -q 'expires.: .2' && echo certified",
        success: "certified",
    },
];

fn start_servers(folder: &Folder, shell: &Shell) -> anyhow::Result<(Kafka, Vec<Process>)> {
    shell.run(CERTIFICATES)?;
    std::fs::write(
        folder.path().join("receive"),
        "timeout 0.5 cat >>posted; printf 'HTTP/1.1 204 OK\\r\\nconnection: close\\r\\n\\r\\n'",
    )?;
    let issuer = installed("issuer")?.join("issuer.js");
    let scripts = [
        (
            "registry",
            "echo '{version: 0.1, storage: {inmemory: {}}, http: {addr: \"127.0.0.1:5000\", tls: {certificate: web.pem, key: web.key}}}' \
             >registry.yaml; exec docker-registry serve registry.yaml"
                .to_owned(),
        ),
        ("schemas", format!("exec socat OPENSSL-LISTEN:8081,{TLS_FRONT} TCP:$SOURCE_API")),
        ("receiver", format!("exec socat OPENSSL-LISTEN:8443,{TLS_FRONT} 'EXEC:sh receive'")),
        ("issuer", format!("ISSUER_HOST=server.test exec node {issuer:?} 3000 http://127.0.0.1/back web.pem web.key")),
        (
            "pebble",
            r#"echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "certificate": "web.pem", "privateKey": "web.key"}}' >pebble.json
            PEBBLE_VA_NOSLEEP=1 PEBBLE_VA_ALWAYS_VALID=1 PEBBLE_WFE_NONCEREJECT=0 exec pebble -config pebble.json"#
                .to_owned(),
        ),
    ];
    let mut servers =
        scripts.iter().map(|(name, script)| shell.start(name, script)).collect::<anyhow::Result<Vec<_>>>()?;
    servers.push(seaweedfs::serve_with(shell, 8333, "-s3.port.https=9000 -s3.cert.file=web.pem -s3.key.file=web.key")?);
    let kafka = start_kafka(folder)?;
    shell.soon_says(FILL, "\"id\"")?;
    Ok((kafka, servers))
}

/// Its listeners are on the ports 9093, with `broker`, and 9094, with `classic` and only for clients with a certificate.
fn start_kafka(folder: &Folder) -> anyhow::Result<Kafka> {
    let file = |name: &str| folder.path().join(name).display().to_string();
    let secure = |host: &str| format!("OWN://{host}:9093,CLASSIC://{host}:9094");
    let settings = [
        ("more.listeners", secure("127.0.0.1")),
        ("more.advertised.listeners", secure("server.test")),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OWN:SSL,CLASSIC:SSL".to_owned()),
        ("ssl.keystore.password", "secret".to_owned()),
        ("listener.name.own.ssl.keystore.location", file("broker.p12")),
        ("listener.name.classic.ssl.keystore.location", file("classic.p12")),
        ("listener.name.classic.ssl.enabled.protocols", "TLSv1.2".to_owned()),
        ("listener.name.classic.ssl.client.auth", "required".to_owned()),
        ("listener.name.classic.ssl.truststore.type", "PEM".to_owned()),
        ("listener.name.classic.ssl.truststore.location", file("ca.pem")),
        ("offsets.topic.replication.factor", "1".to_owned()),
    ];
    Kafka::start_light(&java()?, folder, 1, &settings)
}

/// A new cluster whose host trusts only what is in `trusted.pem`.
fn caller(folder: &Folder, shell: &Shell, name: &str, flags: &[&str]) -> anyhow::Result<(Node, Shell)> {
    let mut node = Node::new(name, folder.path())?;
    let trusted = folder.path().join("trusted.pem").display().to_string();
    let environment = [("SSL_CERT_FILE", &*trusted), ("SSL_CERT_DIR", ""), ("no_proxy", ""), ("NO_PROXY", "")];
    let proxies =
        ["http_proxy", "https_proxy", "all_proxy"].into_iter().flat_map(|name| [name.to_owned(), name.to_uppercase()]);
    node.environment.extend(environment.map(|(name, value)| (name.to_owned(), value.to_owned())));
    node.environment.extend(proxies.map(|name| (name, String::new())));
    node.arguments
        .extend(["--acme-directory=https://server.test:14000/dir"].iter().chain(flags).map(ToString::to_string));
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE)?;
    let shell = shell.with(&format!("export MUSTER_API={}", node.api));
    KINDS.iter().try_for_each(|kind| shell.run(kind.prepare).map(drop))?;
    Ok((node, shell))
}

fn all_say(shell: &Shell, expected: impl Fn(&Kind) -> Vec<String>) -> anyhow::Result<()> {
    for kind in &KINDS {
        testkit::wait_until(PATIENCE, kind.attempt, || {
            let said = shell.run(&format!("set +e; {}; true", kind.attempt))?;
            expected(kind).iter().all(|part| said.contains(part)).then_some(()).with_context(|| said.clone())
        })?;
    }
    Ok(())
}

fn all_fail(shell: &Shell, cause: &str) -> anyhow::Result<()> {
    all_say(shell, |kind| vec![format!("server.test:{}", kind.port), cause.to_owned()])
}

fn all_succeed(shell: &Shell) -> anyhow::Result<()> {
    shell.run("muster app restart shop")?;
    all_say(shell, |kind| vec![kind.success.to_owned()])
}

fn links_take_classic_certificates_on_request(shell: &Shell) -> anyhow::Result<()> {
    shell.run("muster secret put ca - <ca.pem; muster secret put pin - <classic.pem; cat client.pem client.key | muster secret put own -")?;
    let link = |flags: &str| {
        format!(
            "muster link create classic --from server.test:9094 --topic 'none*' --tls --certificate-secret own {flags}"
        )
    };
    shell.fails(&link("--ca-secret ca"), "`--classic-certificates`")?;
    shell.fails(
        &link("--ca-secret ca --classic-certificates").replace("server.test", "localhost"),
        "is for another name: server.test",
    )?;
    for flags in ["--ca-secret ca --classic-certificates", "--ca-secret pin"] {
        shell.run(&format!("{}; muster link delete classic", link(flags)))?;
    }
    Ok(())
}

#[test]
#[ignore = "part of the long suite, needs root"]
fn all_connections_share_trust_proxy_and_errors() -> anyhow::Result<()> {
    isolated("servers", |folder| {
        let mut source = Cluster::prepare(folder, 1)?;
        let port = source.nodes[0].api.port();
        source.nodes[0].arguments.push(format!("--api-advertise=server.test:{port}"));
        source.form()?;
        let addresses = format!("SOURCE={} SOURCE_API={}", source.nodes[0].kafka, source.nodes[0].api);
        let shell = Shell::new(folder, &source.nodes[0]).with(&addresses);
        let _servers = start_servers(folder, &shell)?;
        let _proxy = squid::serve(&shell, "127.0.0.1:3128", "127.0.0.1 server.test")?;

        shell.run("cp ca.pem trusted.pem")?;
        let (mut node, direct) = caller(folder, &shell, "direct", &[])?;
        all_fail(&direct, "unknown authority")?;
        direct.fails("muster image pull --insecure server.test:5000/shop:1", "unknown authority")?;
        direct.says("muster doctor | grep -c 'cannot reach: server.test.*unknown authority'", "7")?;
        // The host's authorities change while the node runs.
        shell.run("cat web.pem broker.pem >trusted.pem")?;
        direct.soon_says("! muster doctor | grep 'cannot reach'", "")?;
        all_succeed(&direct)?;
        links_take_classic_certificates_on_request(&direct)?;
        node.stop()?;

        // From now on only the proxy knows the name.
        shell.run("echo 127.0.0.1 localhost node1 >hosts")?;
        let (mut node, stranger) =
            caller(folder, &shell, "stranger", &["--proxy=http://bob:open-sesame@127.0.0.1:3128"])?;
        all_fail(&stranger, "through the proxy 127.0.0.1:3128: the proxy wants a login")?;
        stranger.run(
            "muster debug bundle bundle.tgz; ! { tar -xzOf bundle.tgz; muster node outgoing; } | grep open-sesame",
        )?;
        node.stop()?;
        let (mut node, proxied) = caller(folder, &shell, "proxied", &["--proxy=http://ann:p%40ss@127.0.0.1:3128"])?;
        all_succeed(&proxied)?;
        proxied.fails("muster image pull elsewhere.invalid/shop", "the proxy refuses it")?;
        node.stop()?;
        let (_node, excepted) =
            caller(folder, &shell, "excepted", &["--proxy=http://ann:x@127.0.0.1:3128", "--no-proxy=.test"])?;
        all_fail(&excepted, "failed to lookup address")
    })
}
