//! A user in another network namespace.

use anyhow::ensure;
use testkit::{Cluster, Folder, Node, Shell, guest_image};

use super::{background, is_long, isolated};
use crate::access::{create_token, enable, field};
use crate::support::PATIENCE;

const CABLE: &str = "
ip link add host type veth peer name laptop netns $LAPTOP
ip address add 192.0.2.1/24 dev host; ip link set host up
there sh -ec 'ip address add 192.0.2.2/24 dev laptop; ip link set laptop up; ip link set lo up'
";
const LAPTOP: &str = r#"
unset MUSTER_API; XDG_CONFIG_HOME=$PWD/laptop; API=192.0.2.1:7400
muster() { there "$MUSTER_BIN" "$@"; }
get() { there curl -sS --cacert ca.pem "$@"; }
"#;

#[test]
fn a_laptop_logs_in_and_works() -> anyhow::Result<()> {
    if is_long() {
        testkit::guest_image::fetch_kernel();
    }
    isolated("laptop", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        let host = Shell::new(folder, &cluster.nodes[0]).with("unset MUSTER_API");
        let network =
            background(&host, "laptop", "exec unshare --net sh -c 'echo ready; exec tail -f /dev/null'", "ready")?;
        let host =
            host.with(&format!("LAPTOP={}; there() {{ nsenter --net --target $LAPTOP \"$@\"; }}", network.pid()));
        host.run(CABLE)?;
        cluster.nodes[0].api = "192.0.2.1:7400".parse()?;
        cluster.nodes[0].kafka = "192.0.2.1:9092".parse()?;
        cluster.nodes[0].arguments =
            vec!["--schema-registry-listen=0.0.0.0:8081".into(), "--tls-name=alias.test".into()];
        cluster.form()?;
        let (node, laptop) = (&cluster.nodes[0], host.with(LAPTOP));
        laptop.fails("muster --api $API status", "loopback interface only")?;
        laptop.says("get http://192.0.2.1:8081/subjects", "[]")?;
        let password = enable(node)?;
        host.run("muster tls export > ca.pem")?;

        log_in(node, &laptop)?;
        work(folder, &laptop)?;
        other_clients(node, &host, &laptop.with(&format!("PASSWORD={password}")))?;
        rotate(&host, &laptop)?;
        laptop.says("cp -r laptop stolen; muster logout", "logged out")?;
        laptop.fails("XDG_CONFIG_HOME=stolen muster whoami", "revoked")?;
        laptop.fails("muster whoami", "no node answers at 127.0.0.1:7400")?;
        ensure!(!node.log().contains(&password) && !node.log().contains("PRIVATE KEY"));

        // Another cluster at the same address.
        cluster.nodes[0].kill()?;
        cluster.nodes[0].data_dir = folder.path().join("other");
        cluster.form()?;
        enable(&cluster.nodes[0])?;
        laptop.fails("XDG_CONFIG_HOME=stolen muster whoami", "no credentials were sent")
    })
}

fn log_in(node: &Node, laptop: &Shell) -> anyhow::Result<()> {
    let line = field(node, &["user", "invite", "ann", "--role", "operator"], "command")?;
    let wrong = |word: &str| if word.starts_with("sha256:") { "0".repeat(64) } else { word.to_owned() };
    laptop.fails("muster --api $API status", "require TLS")?;
    laptop.fails("muster login $API --user admin", "--fingerprint")?;
    // None of these uses the invitation up.
    laptop.fails(&line.split(' ').map(wrong).collect::<Vec<_>>().join(" "), "another cluster")?;
    laptop.fails(&line.replace("sha256:", "sha256:0"), "64 hexadecimal digits")?;
    laptop.fails(&format!("XDG_CONFIG_HOME=ca.pem {line}"), "cannot store logins")?;
    laptop.says(&line, "logged in to 192.0.2.1:7400 as ann")?;
    laptop.fails(&line, "invitation")?;
    laptop.says("stat -c %a laptop/muster laptop/muster/logins.json", "700\n600")?;
    laptop.says("muster login 192.0.2.1 -o json", "\"user\": \"ann\"")
}

fn work(folder: &Folder, laptop: &Shell) -> anyhow::Result<()> {
    laptop
        .run("head -c 900000 /dev/urandom > large; muster kv put large - < large; muster kv get large | cmp - large")?;
    laptop.fails("muster token create", "requires the role admin")?;
    laptop.says(&format!("muster image import box {}", guest_image::busybox(folder).display()), "is imported")?;
    let hello = r#"{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"test","version":"1"}}"#;
    let session = format!(
        r#"printf '{{"jsonrpc":"2.0",%s}}\n' '"id":1,"method":"initialize","params":{hello}' \
           '"method":"notifications/initialized"' '"id":2,"method":"tools/call","params":{{"name":"kv_list"}}' > session"#
    );
    background(laptop, "mcp", &format!("{session}; tail -f session | muster mcp"), "large")?;
    if is_long() {
        laptop.says("muster run box -- echo one two", "one two")?;
        laptop.run("muster vm create web --image box; muster vm wait web; muster vm cp large web:/large")?;
        laptop.run("muster vm exec web -- cat /large | cmp - large; muster vm delete web")?;
    }
    Ok(())
}

fn other_clients(node: &Node, host: &Shell, laptop: &Shell) -> anyhow::Result<()> {
    let laptop = laptop
        .with("XDG_CONFIG_HOME=other-user; PIN=$(openssl x509 -in ca.pem -noout -fingerprint -sha256 | cut -d= -f2)");
    let ci = laptop.with(&format!("export MUSTER_API=$API MUSTER_TOKEN={}", create_token(node, "ci", "viewer")?));
    ci.fails("muster whoami", "MUSTER_FINGERPRINT")?;
    ci.says("MUSTER_FINGERPRINT=$PIN muster whoami", "token:ci")?;
    ci.says("MUSTER_CA=ca.pem muster whoami", "token:ci")?;
    ci.says("get --oauth2-bearer $MUSTER_TOKEN --connect-to ::$API https://alias.test/metrics", "muster_")?;
    ci.says("get --oauth2-bearer $MUSTER_TOKEN http://$API/metrics", "require TLS")?;
    laptop.fails("echo wrong | muster login $API --fingerprint $PIN --user admin", "password")?;
    laptop.says("printf '%s\\r\\n' $PASSWORD | muster login $API --fingerprint $PIN --user admin", "as admin")?;
    laptop.says("get -u admin:$PASSWORD http://192.0.2.1:8081/subjects", "require TLS")?;
    laptop.says("get https://192.0.2.1:8081/subjects", "requires a login")?;
    let kcat =
        "there kcat -L -b 192.0.2.1 -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=admin -X sasl.password=$PASSWORD";
    laptop.says(&format!("{kcat} -m 30 -X security.protocol=SASL_SSL -X ssl.ca.location=ca.pem"), "muster.events")?;
    laptop.fails(&format!("{kcat} -X security.protocol=SASL_PLAINTEXT"), "Failed to acquire metadata")?;
    host.soon_says("muster audit", "TLS is required")?;
    // A listener on 0.0.0.0 has this address too from now on.
    host.run("ip address add 192.0.2.3/24 dev host")?;
    laptop.soon_says("get -u admin:$PASSWORD https://192.0.2.3:8081/subjects", "[]")?;

    host.run("muster tls issue ann > ann.pem")?;
    let mut watch = background(&laptop, "watch", "get -N --cert ann.pem https://$API/v1/kv-changes", "watching")?;
    host.says("muster tls revoke ann", "revoked 1 certificate")?;
    ensure!(watch.wait(PATIENCE)?.text().contains("unauthenticated"));
    laptop.says("get --cert ann.pem https://$API/v1/whoami", "revoked")
}

fn rotate(host: &Shell, laptop: &Shell) -> anyhow::Result<()> {
    host.fails("muster tls rotate --finish", "there is no new authority")?;
    host.says("muster tls issue ann > old.pem; muster tls rotate; muster status", "is being replaced")?;
    host.run("muster tls issue ann > new.pem; muster tls export > both.pem")?;
    laptop.run("muster whoami; for key in old new; do get -f --cert $key.pem https://$API/v1/whoami; done")?;
    host.run("muster tls rotate --finish; muster tls status")?;
    laptop.fails("get https://$API/healthz", "certificate")?;
    laptop.run("mv both.pem ca.pem; muster whoami; get -f --cert new.pem https://$API/v1/whoami")?;
    laptop.fails("get -f --cert old.pem https://$API/v1/whoami", "curl")
}
