//! Hosts that lose their address, get another, sit behind address translation, have only IPv6, or are cloned and wiped. Each is a
//! network namespace. `make test WHAT=packages` tries the same under systemd.

use testkit::{Folder, Node, Shell};

use crate::support::isolated;

/// `host NAME ADDRESS [SETTING...]` makes a host on the bridge, `start NAME` starts its node, and `at NAME ...` runs muster there.
const FUNCTIONS: &str = r#"
unset MUSTER_API; PATH=$PATH:/usr/sbin
on() { name=$1; shift; nsenter --net=/run/netns/$name "$@"; }
at() { name=$1; shift; on $name "$MUSTER_BIN" "$@"; }
address() { ip -n $1 address flush dev eth0 scope global; [ -z "$2" ] || ip -n $1 address add $2 dev eth0; }
host() {
    ip netns add $1; ip link add to-$1 up master ${BRIDGE:-lan} type veth peer name eth0 netns $1
    ip -n $1 link set lo up; ip -n $1 link set eth0 up; address $1 $2
    name=$1; shift 2; printf '%s\n' "name = '$name'" "data_dir = '$name'" "$@" >$name.toml
}
invite() { echo "join = '$(at $1 token create | sed 1q)'" >>$2.toml; }
start() {
    rm -f $1.status
    setsid -f sh -c 'nsenter --net=/run/netns/$0 "$MUSTER_BIN" node --config $0.toml & echo $! >$0.pid; wait $!; echo $? >$0.status' $1 >>$1.log 2>&1
}
stop() { kill $(cat $1.pid); timeout 60 sh -c "until [ -s $1.status ]; do sleep 0.1; done"; }
"#;
const TOLERANT: &str = "survives the loss of 1 node";

fn network(folder: &Folder) -> anyhow::Result<Shell> {
    let shell = Shell::new(folder, &Node::new("unused", folder.path())?).with(FUNCTIONS);
    shell.run("mount -t tmpfs tmpfs /run; ip link add lan up type bridge")?;
    Ok(shell)
}

/// Three nodes `a`, `b` and `c` at 10.0.0.1 to 3, which follow their interfaces.
fn form(shell: &Shell) -> anyhow::Result<()> {
    for (name, ip) in [("a", "10.0.0.1"), ("b", "10.0.0.2"), ("c", "10.0.0.3")] {
        let settings =
            format!(r#""peer_listen = '{ip}:7401'" "kafka_listen = '{ip}:9092'" "follow_interface = 'eth0'""#);
        shell.run(&format!("host {name} {ip}/24 {settings}; [ {name} = a ] || invite a {name}; start {name}"))?;
        shell.soon_says(&format!("at {name} kv put {name} here"), "")?;
    }
    shell.soon_says("at a status", TOLERANT)
}

#[test]
fn a_node_outlasts_and_follows_its_address() -> anyhow::Result<()> {
    isolated("readdressed", |folder| {
        let shell = network(folder)?;
        form(&shell)?;
        shell.run("address c")?;
        shell.soon_says("cat c.log", "is gone from this host")?;
        shell.says("! at c doctor", "peer_listen is 10.0.0.3:7401, but this host has no such address")?;
        shell.run("address c 10.0.0.3/24")?;
        shell.soon_says("at c kv put back again; at a status", TOLERANT)?;
        // The host has keepalived's setting, and its floating address.
        shell.run("test ! -e c.status; on c sh -c 'echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind'")?;
        shell.run("address c 10.0.0.57/24; ip -n c address add 10.0.0.4/32 dev eth0")?;
        shell.soon_says("cat c.status c.log", "address has changed to 10.0.0.57")?;
        shell.run("start c")?;
        shell.soon_says("at c kv put moved once; at a node list", "10.0.0.57:9092")
    })
}

#[test]
#[ignore = "part of the long suite"]
fn the_doctor_helps_nodes_that_have_all_moved() -> anyhow::Result<()> {
    isolated("all-moved", |folder| {
        let shell = network(folder)?;
        form(&shell)?;
        shell.run("n=20; for name in a b c; do stop $name; address $name 10.0.0.$((n += 1))/24; done; start a; start b; start c")?;
        shell.soon_says("at a status || true", "have moved to other addresses, see `muster doctor`")?;
        shell.soon_says("! at a doctor", "tell each where one of the others is now: set peers to ADDRESS:7401")?;
        shell.run(
            r#"for name in b c; do echo "peers = ['10.0.0.21:7401']" >>$name.toml; stop $name; start $name; done"#,
        )?;
        shell.soon_says("at c kv get a; at a status", TOLERANT)?;

        // A member that is down is also looked for where another one answers.
        shell.run("stop c; : >a.log; : >b.log")?;
        shell.soon_says("cat a.log", "an incoming connection failed in its handshake")?;
        shell.soon_says("! at a doctor", "if it runs, let UDP to and from 10.0.0.23:7401")?;
        shell.run("! grep 'with another key' b.log | grep 10.0.0.23:7401")?;

        // Somebody else gets its address.
        shell.run(r#"address c; host stranger 10.0.0.23/24 "peer_listen = '10.0.0.23:7401'"; start stranger"#)?;
        shell.soon_says("! at a doctor", "another node has its address 10.0.0.23:7401")
    })
}

/// Each gateway translates its public address one to one, and the port 17401 to 7401.
const CLOUD: &str = r#"
for n in 1 2; do
    host gate$n 10.0.0.$n/24
    ip link add vpc$n up type bridge; ip link add in$n up master vpc$n type veth peer name eth1 netns gate$n
    ip -n gate$n link set eth1 up; ip -n gate$n address add 172.16.$n.1/24 dev eth1
    on gate$n sh -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
    on gate$n nft "table ip nat {
        chain in { type nat hook prerouting priority -100
            iifname eth0 meta l4proto { tcp, udp } th dport 17401 dnat to 172.16.$n.10:7401; iifname eth0 dnat to 172.16.$n.10; }
        chain out { type nat hook postrouting priority 100; oifname eth0 masquerade; }
    }"
    BRIDGE=vpc$n host vm$n 172.16.$n.10/24 "peer_listen = '172.16.$n.10:7401'" "kafka_listen = '172.16.$n.10:9092'"
    ip -n vm$n route add default via 172.16.$n.1
done
"#;

#[test]
#[ignore = "part of the long suite, needs root"]
fn hosts_with_translated_addresses_form_a_cluster() -> anyhow::Result<()> {
    isolated("translated", |folder| {
        let shell = network(folder)?;
        shell.run(&format!("{CLOUD} start vm1"))?;
        shell.soon_says("! at vm2 doctor --config vm2.toml $(at vm1 token create | sed 1q)", "--peer-advertise")?;
        shell.run(r#"stop vm1; echo "peer_advertise = '10.0.0.1:17401'" >>vm1.toml; start vm1"#)?;
        shell.soon_says("at vm1 node inspect vm1", "10.0.0.1:17401")?;
        shell.run("invite vm1 vm2; start vm2")?;
        shell.soon_says("at vm1 doctor || true", "--peer-advertise 10.0.0.2:7401")?;
        shell.run(r#"stop vm2; echo "peer_advertise = '10.0.0.2:7401'" >>vm2.toml; start vm2"#)?;
        shell.soon_says("at vm2 topic create orders --partitions 2 --replication-factor 2", "")?;
        shell.soon_says("at vm1 node peers -o json | grep -c '\"tcp\"'", "2")?;
        shell.run("host client 10.0.0.9/24; seq 100 | on client kcat -P -b 10.0.0.2 -t orders -X sticky.partitioning.linger.ms=0")?;
        shell
            .says("on client kcat -C -b 10.0.0.1 -t orders -e -q | wc -l; ! at vm1 doctor | grep peer_advertise", "100")
    })
}

#[test]
fn every_listener_works_over_ipv6() -> anyhow::Result<()> {
    isolated("ipv6", |folder| {
        let shell = network(folder)?.with("get() { on b curl -sS -m 20 \"$@\"; }");
        shell.run(
            r#"host a 'fd00:1::1/64' "peer_listen = '[fd00:1::1]:7401'" "kafka_listen = '[fd00:1::1]:9092'" "api_listen = '[::]:7400'" \
                "schema_registry_listen = '[::]:8081'" "postgres_listen = '[::]:5432'"
            host b 'fd00:1::2/64' "peer_listen = '[fd00:1::2]:7401'" "kafka_listen = '[::]:9092'""#,
        )?;
        shell.soon_says("! { ip -n a address; ip -n b address; } | grep tentative", "")?;
        shell.run("start a")?;
        shell.soon_says("at a kv put ready yes", "")?;
        shell.run("invite a b; start b")?;
        shell.soon_says("at b topic create orders --partitions 2 --replication-factor 2", "")?;
        shell.run("seq 50 | on b kcat -P -b '[fd00:1::1]:9092' -t orders -X sticky.partitioning.linger.ms=0")?;
        shell.says("on a kcat -C -b '[fd00:1::2]:9092' -t orders -e -q | wc -l", "50")?;
        shell.says("get 'http://[fd00:1::1]:8081/subjects'", "[]")?;
        shell.run(
            "openssl req -x509 -newkey ed25519 -nodes -subj /CN=shop -addext subjectAltName=DNS:shop.test -keyout shop.pem -out shop.pem
            at a secret put shop - <shop.pem
            at a app deploy shop --replicas 0 --host shop.test --tls secret:shop --publish 0.0.0.0:8080:80 -- true",
        )?;
        shell.soon_says("get -i -H 'Host: shop.test' 'http://[fd00:1::1]/'", "https://shop.test")?;
        shell.says("get -i --cacert shop.pem --connect-to '::[fd00:1::1]' https://shop.test/", " 503")?;
        shell.says("on a curl -si -H 'Host: shop.test' http://127.0.0.1/", "https://shop.test")?;
        shell.says("on a ss -Hltn sport 8080", "*:8080")?;
        shell.run("at a access enable; at a tls export >ca.pem; at a user invite ann --role viewer >invitation")?;
        shell.says("muster() { at b \"$@\"; }; . ./invitation; muster whoami", "ann")?;
        shell.says("get --cacert ca.pem 'https://[fd00:1::1]:7400/readyz'", "ready")?;
        let tls = "on b openssl s_client -starttls postgres -CAfile ca.pem -verify_ip fd00:1::1 -connect '[fd00:1::1]:5432' </dev/null";
        shell.says(tls, "Verification: OK")
    })
}

#[test]
fn a_host_remembers_its_node() -> anyhow::Result<()> {
    isolated("remembered", |folder| {
        // Not every machine has that file to mount over.
        let shell = network(folder)?
            .with("machine() { echo $1 >etc/machine-id; }; cluster() { at a status -o json | grep '\"cluster\"'; }");
        shell.run("mkdir etc a.state; cp -a /etc/passwd /etc/hosts /etc/alternatives etc; mount --bind etc /etc")?;
        shell.run("machine image; host a 10.0.0.1/24; start a")?;
        shell.soon_says("cluster >first; cat a.state/host.json", "\"is_used\": false")?;
        shell.run("stop a; cp a/identity.key first.key; machine first; start a")?;
        shell.soon_says(
            "cluster >second; ! cmp -s first second && ! cmp -s first.key a/identity.key && at a kv put note mine",
            "",
        )?;
        shell.soon_says("cat a.state/host.json", "\"is_used\": true")?;

        shell.run("stop a; machine clone; start a")?;
        shell.soon_says("cat a.status", "78")?;
        shell.fails("at a doctor --config a.toml", "this machine is a copy of the one on which a has run")?;

        // The disk is not mounted yet, and the unused node from before lies beneath it.
        shell.run("machine first; mv a disk; cp -a disk/former-1 a")?;
        shell.fails("at a doctor --config a.toml", "has a node of another cluster")?;
        shell.run("rm -r a; start a")?;
        shell.soon_says("cat a.log", "no longer has that node")?;
        shell.fails("at a doctor --config a.toml", "sudo muster node remove a")?;
        shell.run("test ! -e a/cluster; cp -a disk older; mv disk a")?;
        shell.soon_says("at a kv get note", "mine")?;
        shell.run("stop a; mount --bind older a")?;
        shell.fails("at a doctor --config a.toml", "has an older copy of a")
    })
}

#[test]
fn a_disk_that_is_mounted_over_a_running_node_stays_as_it_is() -> anyhow::Result<()> {
    isolated("mounted-over", |folder| {
        let shell = network(folder)?.with("sums() { find disk -type f | sort | xargs cksum; }");
        shell.run("host a 10.0.0.1/24; start a")?;
        shell.soon_says("at a kv put note mine", "")?;
        shell.run("stop a; mv a disk; sums >before; start a")?;
        shell.soon_says("at a kv put note other", "")?;
        shell.run("mount --bind disk a")?;
        shell.soon_says("cat a.status a.log", "has been replaced while the node ran")?;
        shell.run("sums | cmp - before; start a")?;
        shell.soon_says("at a kv get note", "mine")
    })
}

#[test]
fn stores_that_would_be_lost_are_named() -> anyhow::Result<()> {
    isolated("local-stores", |folder| {
        let shell = network(folder)?;
        shell.run("mkdir -p tmp systemd-private-1-muster.service-a/tmp; mount --bind systemd-private-*/tmp tmp; ln -s tmp link")?;
        shell.run("host a 10.0.0.1/24 \"node_lost_after = '1s'\"; start a")?;
        shell.soon_says("at a kv put note mine", "")?;
        shell.fails("at a backup create --store $PWD/link/backups", "/var/backups/muster")?;
        shell.fails("at a tier configure $PWD/tmp/tier", "is deleted when it stops")?;
        shell.run("at a backup schedule --store $PWD/backups")?;
        shell.soon_says("at a status", "on the own disk of a")?;
        shell.says("at a doctor", "backup.local.alert=false")?;
        shell.run("at a cluster configure --config backup.local.alert=false")?;
        shell.soon_says("! { at a status; at a doctor; } | grep 'own disk'", "")
    })
}

#[test]
fn advice_and_logs_fit_the_situation() {
    Folder::scenario("advice", |folder| {
        let mut cluster = testkit::Cluster::start(folder, 1)?;
        let node = &mut cluster.nodes[0];
        let shell = Shell::new(folder, node);
        shell.run(&format!("for _ in $(seq 50); do ! curl -s -m 5 http://{}/health; done", node.kafka))?;
        anyhow::ensure!(node.log().matches("Kafka connection closed").count() == 1, "{}", node.log());
        shell.run("muster access enable --trial; muster user invite ann >invitation 2>warning")?;
        shell.says("cat warning; test $(wc -l <invitation) = 1", "works only on this host")?;

        node.stop()?;
        let _taken = std::net::TcpListener::bind(node.kafka)?;
        for (volume, is_only_here) in [("replica-1", false), ("2", true)] {
            std::fs::create_dir_all(node.data_dir.join("volumes").join(volume))?;
            let said = node.start_again(&testkit::Start::Up)?.text();
            anyhow::ensure!(said.contains("no other node has") == is_only_here, "{said}");
        }
        Ok(())
    });
}
