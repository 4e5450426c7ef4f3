//! The HTTP entrance in front of real replicas, with certificates from Pebble.

use std::net::{SocketAddr, TcpStream};

use anyhow::ensure;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use testkit::web_load::{during, get};
use testkit::{Cluster, Folder, Shell, free_port};

use crate::apps::SERVER;
use crate::witness::PATIENCE;

const CERTIFY: &str = "certify() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$1 -keyout $1.key \
                       -out $1.pem -addext subjectAltName=$2 -addext basicConstraints=CA:FALSE 2>/dev/null; }";

/// The shell has each node's ports as `$HTTP1`, `$HTTPS1` and so on, and the authority's as `$ACME`.
fn start(folder: &Folder, size: usize, scheme: &str) -> anyhow::Result<(Cluster, Shell)> {
    let mut cluster = Cluster::prepare(folder, size)?;
    let acme = free_port()?;
    let mut shell = Shell::new(folder, &cluster.nodes[0]).with(CERTIFY).with(&format!("ACME={acme}"));
    shell.run("certify acme IP:127.0.0.1; openssl rand -base64 32 >eab.key")?;
    for (number, node) in (1..).zip(&mut cluster.nodes) {
        let [http, https] = [free_port()?, free_port()?];
        shell = shell.with(&format!("HTTP{number}={http} HTTPS{number}={https}"));
        node.environment.push(("no_proxy".into(), "127.0.0.1".into()));
        node.arguments.extend([
            format!("--http-listen=127.0.0.1:{http}"),
            format!("--https-listen=127.0.0.1:{https}"),
            format!("--acme-directory={scheme}://127.0.0.1:{acme}/dir"),
            format!("--acme-ca={}/acme.pem", folder.path().display()),
            "--acme-eab-key-id=team".to_owned(),
            format!("--acme-eab-key-file={}/eab.key", folder.path().display()),
        ]);
    }
    cluster.form()?;
    cluster.wait_ready(PATIENCE)?;
    Ok((cluster, shell))
}

#[test]
#[ignore = "part of the vms suite"]
fn every_node_routes_during_an_update_and_a_flood() {
    Folder::scenario("entrance", |folder| {
        let (_cluster, shell) = start(folder, 3, "https")?;
        let addresses = shell.run("echo $HTTP1 $HTTP2 $HTTP3")?;
        let addresses: Vec<SocketAddr> =
            addresses.split_whitespace().map(|port| format!("127.0.0.1:{port}").parse()).collect::<Result<_, _>>()?;
        ensure!(TcpStream::connect(addresses[0]).is_err(), "it listens without a route");
        shell.run(&format!("muster app deploy web --host shop.test -e V=one --wait {SERVER}"))?;
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
        let mut next = 0;
        let request = || {
            next += 1;
            get(addresses[next % 3], "shop.test", "/cgi-bin/slow")
        };
        let tally = during(request, || {
            let _idle: Vec<_> = (0..10_000).map(|_| TcpStream::connect(addresses[0])).collect::<Result<_, _>>()?;
            shell.run("muster app deploy web -e V=two --wait").map(drop)
        })?;
        ensure!(tally.failures.is_empty() && tally.answers.keys().eq(["one", "two"]), "{tally:?}");
        shell.says(
            "curl -s $MUSTER_API/metrics | grep -v ' 0$'",
            r#"muster_http_requests_total{app="web",code="2xx"}"#,
        )?;

        let store = |name| format!("certify own DNS:{name}; cat own.pem own.key | muster secret put own -");
        let https = "curl -sSL --cacert own.pem --connect-to ::127.0.0.1: -w '%{scheme} %{http_version} %{http_code}' shop.test:$HTTP2";
        shell.run(&format!("{}; muster app deploy web --tls secret:own --wait", store("shop.test")))?;
        shell.says(&format!("{https} | tr A-Z a-z"), "https 2 200")?;
        shell.fails(&format!("({})", store("bank.test")), "not valid for shop.test")?;
        shell.run(&store("shop.test"))?;
        shell.soon_says(https, "two")?;
        shell.run("muster app delete web --wait")?;
        shell.soon_says("! curl -sS 127.0.0.1:$HTTP1", "Failed to connect")
    });
}

/// Accounts need an external binding, certificates last for 20 s, and the third node is asked for the challenges.
const PEBBLE: &str = r#"cat >pebble.json <<END
{"pebble": {"listenAddress": "127.0.0.1:$ACME", "managementListenAddress": "127.0.0.1:$ROOTS", "httpPort": $HTTP3,
 "certificate": "acme.pem", "privateKey": "acme.key", "certificateValidityPeriod": 20,
 "externalAccountBindingRequired": true, "externalAccountMACKeys": {"team": "$(sed 'y|+/|-_|; s/=//' eab.key)"}}}
END
PEBBLE_VA_NOSLEEP=1 exec pebble -config pebble.json -dnsserver 127.0.0.1:$DNS"#;

#[test]
#[ignore = "part of the vms suite"]
fn certificates_are_issued_and_renewed_by_acme() {
    Folder::scenario("acme", |folder| {
        let (mut cluster, shell) = start(folder, 3, "https")?;
        let shell = shell.with(&format!("ROOTS={} DNS={}", free_port()?, free_port()?));
        shell.fails(
            &format!("muster app deploy web --node node2 --host shop.test --tls acme -e V=one --wait {SERVER}"),
            "shop.test has no certificate: cannot reach",
        )?;
        let _dns = shell.start("dns", "exec pebble-challtestsrv -dns01 127.0.0.1:$DNS -defaultIPv6= -http01= -https01= -tlsalpn01= -management 127.0.0.1:0")?;
        let _pebble = shell.start("pebble", PEBBLE)?;
        shell.soon_says("curl -fsS --cacert acme.pem https://127.0.0.1:$ROOTS/roots/0 -o root.pem", "")?;
        shell.run("muster app restart web --wait")?;
        let curl = "curl -fsS --cacert root.pem --connect-to ::127.0.0.1:";
        shell.soon_says(
            &format!("for port in $HTTPS1 $HTTPS2 $HTTPS3; do {curl} https://shop.test:$port; done"),
            "one",
        )?;

        cluster.nodes[0].kill()?;
        let expiry = format!("{curl} -v https://shop.test:$HTTPS2 2>&1 | grep 'expire date'");
        shell.run(&format!("{expiry} >first"))?;
        shell.soon_says(&format!("{expiry} | grep -vFf first"), "expire")?;
        shell.run("! grep -rl 'BEGIN PRIVATE KEY' node?*").map(drop)
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn an_authority_that_limits_is_left_alone() {
    Folder::scenario("acme-limit", |folder| {
        let (_cluster, shell) = start(folder, 1, "http")?;
        shell.run(
            r#"printf 'HTTP/1.0 429 No\r\nRetry-After: 600\r\n\r\n{"detail": "too many certificates"}' >answer"#,
        )?;
        let _server = shell.start(
            "authority",
            "exec socat TCP-LISTEN:$ACME,bind=127.0.0.1,fork SYSTEM:'head -1 >>asked; cat answer'",
        )?;
        shell.fails(
            &format!("muster app deploy web --host shop.test --tls acme -e V=one --wait {SERVER}"),
            "limits requests: too many certificates",
        )?;
        shell.fails("muster app restart web --wait", "too many certificates")?;
        shell.says("curl -s -H Host:shop.test 127.0.0.1:$HTTP1; wc -l asked", "one node1\n1 asked")
    });
}

#[test]
#[ignore = "part of the vms suite"]
fn wildcards_redirects_and_maintenance_work_with_https() {
    Folder::scenario("entrance-hosts", |folder| {
        let (_cluster, shell) = start(folder, 1, "https")?;
        let shell = shell.with(
            "get() { curl -sSL --cacert own.pem --connect-to ::127.0.0.1: -w '%{http_code} %{url_effective}' $1; }",
        );
        let deploy = |tls| {
            format!(
                "muster app deploy web --host shop.test --host '*.shop.test' --redirect www.shop.test --tls {tls} -e V=one --wait {SERVER}"
            )
        };
        let store = |name| {
            shell.run(&format!("certify own 'DNS:shop.test,DNS:{name}'; cat own.pem own.key | muster secret put own -"))
        };
        shell.fails(&deploy("acme"), "needs a proof in DNS")?;
        store("www.shop.test")?;
        shell.fails(&deploy("secret:own"), "not valid for *.shop.test")?;
        store("*.shop.test")?;
        shell.run(&deploy("secret:own"))?;
        shell.says("get anna.shop.test:$HTTP1", "200 https://anna.shop.test")?;
        shell.says("get https://www.shop.test:$HTTPS1/ok", "200 https://shop.test")?;
        shell.fails("muster app deploy other --host www.shop.test", "leads to app web")?;
        shell.fails("muster app deploy web --redirect a.test=b.test --redirect b.test=a.test", "redirected itself")?;
        shell.says("muster export | muster diff -f -", "nothing to change")?;
        shell.run(
            "echo 'Gleich zurück' | muster app maintenance web on --page -; muster app deploy web -e V=two --wait",
        )?;
        shell.says("get shop.test:$HTTP1/a", "Gleich zurück\n503")?;
        shell.soon_says("muster app maintenance web off; get shop.test:$HTTP1", "two")
    });
}
