//! Images that stock tools built, in Debian's `docker-registry` on loopback and in archives.

use std::io::Read;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use anyhow::ensure;
use serde_json::json;
use testkit::{Cluster, Folder, Process, free_port, guest_image, tcp_is_closed, wait_until};

use super::{PATIENCE, Shell, wait_unfinished};

/// The user `me` with the password `secret`.
const HTPASSWD: &str = "me:$2a$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW";

/// The layout `layout` with the tags `v1` and `arm`.
const BUILD: &str = r#"
    umoci init --layout layout; umoci new --image layout:v1
    echo old > busybox-root/etc/gone
    tar -C busybox-root --owner 0 --group 0 -cf base.tar .
    python3 -c 'if 1:
        import io, struct, tarfile
        with tarfile.open("top.tar", "w") as tar:
            def add(name, data=b"", **fields):
                entry = tarfile.TarInfo(name)
                for field in dict(fields, size=len(data)).items(): setattr(entry, *field)
                tar.addfile(entry, io.BytesIO(data))
            add("etc/.wh.gone")
            add("opt/owned", uid=1234, gid=70000, mode=0o4750)
            capabilities = {"SCHILY.xattr.security.capability": struct.pack("<5I", 0x2000001, 10, 0, 0, 0).decode()}
            add("opt/grep", open("/bin/busybox", "rb").read(), mode=0o755, pax_headers=capabilities)'
    for layer in base top; do umoci raw add-layer --image layout:v1 $layer.tar; done
    umoci config --image layout:v1 --config.user app --config.workingdir /opt --config.env WHO=world \
        --config.entrypoint sh --config.entrypoint -c --config.cmd \
        'echo $WHO $(id -u) $(stat -c "%u:%g %a" owned) $(./grep CapEff /proc/self/status) $(test -e /etc/gone || echo gone)'
    umoci config --image layout:v1 --tag arm --architecture arm64"#;

/// All registries of a folder have the same content. A `private` one wants TLS and a password.
fn serve(folder: &Folder, private: bool) -> anyhow::Result<(Process, SocketAddr)> {
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()?));
    let storage = json!({ "filesystem": { "rootdirectory": folder.path().join("registry") } });
    let mut config = json!({ "version": 0.1, "storage": storage, "http": { "addr": address.to_string() } });
    if private {
        std::fs::write(folder.path().join("htpasswd"), HTPASSWD)?;
        config["auth"] = json!({ "htpasswd": { "realm": "test", "path": "htpasswd" } });
        config["http"]["tls"] = json!({ "certificate": "cert.pem", "key": "key.pem" });
    }
    let name = format!("registry-{}", address.port());
    std::fs::write(folder.path().join(&name), config.to_string())?;
    let mut command = Command::new("docker-registry");
    let mut process = Process::start(command.args(["serve", &name]).current_dir(folder), &name, folder.path())?;
    wait_until(PATIENCE, "the registry listens", || {
        process.ensure_running()?;
        ensure!(!tcp_is_closed(address), "its port is closed");
        Ok(())
    })?;
    Ok((process, address))
}

#[test]
#[ignore = "part of the vms suite"]
fn every_source_gives_the_same_image_and_it_runs() {
    Folder::scenario("image-sources", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        ensure!(guest_image::busybox(folder).ends_with("busybox-root"));
        shell.run(BUILD)?;
        shell.run(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem \
             -subj /CN=test -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:false",
        )?;
        cluster.nodes[0]
            .environment
            .push(("SSL_CERT_FILE".into(), folder.path().join("cert.pem").display().to_string()));
        cluster.form()?;
        let (_registry, at) = serve(folder, false)?;
        shell.run(&format!(
            "push() {{ skopeo copy -q --dest-tls-verify=false $3 oci:layout:$1 docker://{at}/app:$2; }}
             push v1 v1; push v1 docker '--format v2s2'; push arm arm
             skopeo copy -q oci:layout:v1 docker-archive:saved.tar:app:v1
             skopeo copy -q --dest-compress-format zstd docker-archive:saved.tar oci-archive:zstd.tar"
        ))?;
        shell.says(&format!("muster image pull {at}/app:v1 --name app"), "image app is imported")?;
        shell.says(&format!("muster image pull {at}/app:v1 --name app"), "image app is up to date")?;
        let digest = shell.image("app")?["fingerprint"].to_string();
        push_index(&shell, at)?;
        // Only the same file with the same defaults is "up to date".
        for reference in [":docker", &format!("@{digest}"), ":both"] {
            shell.says(&format!("muster image pull {at}/app{reference} --name app"), "up to date")?;
        }
        for path in ["layout --tag v1", "saved.tar", "zstd.tar", "- < saved.tar"] {
            shell.says(&format!("muster image import app {path}"), "up to date")?;
        }
        shell.fails("muster image import app layout", "several images")?;
        shell.fails(&format!("muster image pull {at}/app:arm"), "built for \"linux/arm64\"")?;
        shell.fails(&format!("muster image pull {at}/app:v2"), "has no such image")?;
        shell.fails(&format!("muster image pull 127.0.0.1:{}/app", free_port()?), "cannot be reached")?;
        log_in(folder, &shell)?;
        apply_pulls(folder, &shell)?;

        shell.says(&format!("muster run {at}/app:v1"), "world 1000 1234:70000 4750 CapEff: 000000000000000a gone")?;

        shell.run("for blob in $(find registry -name data -size +99k); do printf damage 1<> $blob; done")?;
        shell.fails(&format!("muster image pull {at}/app:v1 --name damaged"), "does not match its digest")?;
        wait_unfinished(&cluster.nodes[0], 0)?;
        cluster.nodes[0].stop()
    });
}

/// The tag `both`, for two architectures.
fn push_index(shell: &Shell, registry: SocketAddr) -> anyhow::Result<()> {
    let mut index: serde_json::Value = serde_json::from_str(&shell.run("cat layout/index.json")?)?;
    for entry in index["manifests"].as_array_mut().into_iter().flatten() {
        let is_arm = entry["annotations"]["org.opencontainers.image.ref.name"] == "arm";
        entry["platform"] = json!({ "os": "linux", "architecture": if is_arm { "arm64" } else { "amd64" } });
    }
    index["manifests"].as_array_mut().into_iter().for_each(|entries| entries.reverse());
    let kind = "content-type: application/vnd.oci.image.index.v1+json";
    shell
        .run(&format!("curl -fsS --noproxy '*' -X PUT -H '{kind}' -d '{index}' {registry}/v2/app/manifests/both"))
        .map(drop)
}

fn apply_pulls(folder: &Folder, shell: &Shell) -> anyhow::Result<()> {
    let (_registry, at) = serve(folder, true)?;
    let image = format!("{at}/app:v1");
    let manifest = json!({ "vms": [{ "name": "declared", "image": image, "egress": ["none"], "state": "stopped" }] });
    std::fs::write(folder.path().join("vms.json"), manifest.to_string())?;
    let apply = "muster apply -f vms.json --yes";
    shell.fails(apply, "denies access")?;
    shell.run(&format!("skopeo login --authfile config.json --tls-verify=false -u me -p secret {at}; {apply}"))?;
    ensure!(shell.image(&image)?["digest"] == shell.image("app")?["digest"]);
    shell.says(apply, "nothing to change")
}

fn log_in(folder: &Folder, shell: &Shell) -> anyhow::Result<()> {
    let (_registry, at) = serve(folder, true)?;
    let pull = format!("muster image pull {at}/app:v1");
    shell.fails(&pull, "denies access")?;
    shell.fails(&format!("{pull} --username me --password wrong"), "denies access")?;
    shell.says(&format!("echo secret | {pull} --username me --password -"), "is imported")?;
    shell.says(
        &format!("skopeo login --authfile config.json --tls-verify=false -u me -p secret {at}; {pull}"),
        "up to date",
    )
}

#[test]
#[ignore = "part of the vms suite"]
fn a_pull_ends_with_its_client() {
    Folder::scenario("image-cancel", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let silent = TcpListener::bind("127.0.0.1:0")?;
        silent.set_nonblocking(true)?;
        let mut client =
            cluster.nodes[0].cli_start("pull", &["image", "pull", &format!("{}/app", silent.local_addr()?)])?;
        let accept = || wait_until(PATIENCE, "the node connects", || Ok(silent.accept()?.0));
        // The first connection tries TLS.
        drop(accept()?);
        let mut connection = accept()?;
        client.kill()?;
        // Less than the node itself waits for a registry.
        connection.set_read_timeout(Some(std::time::Duration::from_secs(25)))?;
        connection.read_to_end(&mut Vec::new())?;
        Ok(())
    });
}
