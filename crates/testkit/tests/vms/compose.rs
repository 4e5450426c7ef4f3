//! A Compose file, from its first start to an update and its removal.

use testkit::{Cluster, Folder, Shell, free_port, guest_image};

const FILE: &str = r#"name: shop
x-box: &box {image: box, mem_limit: 100m, stop_grace_period: 1s, hostname: box}
services:
  web:
    <<: *box
    command: sh -c 'echo $$(wget -qO- data_base) $$(cat /run/secrets/key) $$V >/tmp/index.html; exec httpd -f -h /tmp'
    environment: {V: "${V:-one}"}
    ports: ["127.0.0.1:${PORT}:80"]
    secrets: [key]
    depends_on: {check: {condition: service_completed_successfully}}
  check:
    <<: *box
    command: wget -qO- data_base
    depends_on: {data_base: {condition: service_healthy}}
  data_base:
    <<: *box
    command: sh -c '[ $$$$ = 1 -a $$(hostname) = box ] || exit; sleep 3; echo start >>/srv/index.html; exec httpd -f -h /srv'
    healthcheck: {test: [CMD, wget, -qO-, data_base]}
    volumes: [data:/srv]
volumes: {data: {x-muster: {size: 32M}}}
secrets: {key: {environment: KEY}}
"#;

#[test]
#[ignore = "part of the vms suite"]
fn a_compose_file_runs_and_is_updated() {
    Folder::scenario("compose", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]).with(&format!("export PORT={} KEY=s3cret", free_port()?));
        std::fs::write(folder.path().join("compose.yaml"), format!("\u{feff}{}", FILE.replace('\n', "\r\n")))?;
        shell.run(&format!("muster image import box {}", guest_image::busybox(folder).display()))?;
        shell.fails("PORT=${MUSTER_API#*:} muster diff -f compose.yaml", "line 8: app shop-web")?;
        shell.says("muster apply -f compose.yaml --yes --wait; curl -s 127.0.0.1:$PORT", "\nstart s3cret one")?;
        shell.says("muster apply -f compose.yaml", "nothing to change")?;
        shell.says("muster export | muster diff -f -", "nothing to change")?;
        shell.says("V=two muster apply -f compose.yaml --yes --wait; curl -s 127.0.0.1:$PORT", "\nstart s3cret two")?;
        shell.run("! muster export | grep -e two -e s3cret")?;
        let removal = "{apps: [{name: shop-data-base, state: absent}], volumes: [{name: shop-data, state: absent}]}";
        shell.says(
            &format!("echo '{removal}' | muster apply -f - --yes --allow-data-loss"),
            "volume shop-data is deleted",
        )
    });
}

/// `front` asks Docker's resolver for `api`, which listens only some time after its start.
const SLOW_START: &str = r#"name: shop
x-box: &box {image: minimal, init: true, mem_limit: 64m}
services:
  api:
    <<: *box
    command: sh -c 'sleep 8; echo $V >/tmp/index.html; exec httpd -f -h /tmp'
    expose: [80]
  front:
    <<: *box
    command: sh -c 'echo nameserver 127.0.0.11 >/etc/resolv.conf; while sleep 0.3; do echo got=$$(wget -qO- api 2>/dev/null); done'
"#;

#[test]
#[ignore = "part of the vms suite"]
fn an_update_waits_for_the_exposed_port() {
    Folder::scenario("compose-expose", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        std::fs::write(folder.path().join("compose.yaml"), SLOW_START)?;
        for version in ["one", "two"] {
            shell.run(&format!("V={version} muster apply -f compose.yaml --yes --wait"))?;
            shell.soon_says("muster app logs shop-front", &format!("got={version}"))?;
        }
        shell.run("! muster app logs shop-front | sed -n '/got=one/,$p' | grep 'got=\\s*$'").map(drop)
    });
}
