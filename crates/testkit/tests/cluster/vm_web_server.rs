//! A web server from an imported image, published and on a volume, while its node's daemon is killed and restarted.

use std::process::Stdio;

use anyhow::ensure;
use testkit::{Cluster, Folder, Node, Start, free_port, guest_image, run, wait_until};

use crate::support::{PATIENCE, wait_tolerant};

/// Adds a line to the page at each start.
const PROGRAM: &str = "echo $GREETING >>/srv/index.html; exec httpd -f -h /srv";

fn succeed(node: &Node, arguments: &[&str]) -> anyhow::Result<String> {
    let finished = muster(node, arguments)?;
    ensure!(finished.status.success(), "{arguments:?}: {}", finished.text());
    Ok(String::from_utf8(finished.stdout)?)
}

fn muster(node: &Node, arguments: &[&str]) -> anyhow::Result<testkit::Finished> {
    let api = node.api.to_string();
    run(testkit::muster_binary()?, &[&["--api", &api], arguments].concat(), Stdio::null(), 4 * PATIENCE)
}

#[test]
#[ignore = "part of the long suite"]
fn a_web_server_answers_while_its_daemon_is_killed() {
    Folder::scenario("web-server", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let (port, root) = (free_port()?, guest_image::busybox(folder.path()));
        let page_is = |expected: &str| {
            let url = format!("http://127.0.0.1:{port}/");
            let got = run("curl", &["-fsS", "--noproxy", "*", &url], Stdio::null(), PATIENCE)?;
            ensure!(got.stdout == expected.as_bytes(), "the page is {:?}", got.text());
            Ok(())
        };
        let first = &cluster.nodes[0];
        wait_tolerant(first)?;
        succeed(first, &["image", "import", "busybox", &root.to_string_lossy()])?;
        succeed(first, &["volume", "create", "site", "--size", "64M", "--node", &cluster.nodes[2].name])?;
        let create = format!(
            "vm create web --image busybox --volume site:/srv --publish {port}:80 --egress none --env GREETING=one --wait -- sh -c"
        );
        succeed(first, &create.split(' ').chain([PROGRAM]).collect::<Vec<_>>())?;
        wait_until(PATIENCE, "the server answers", || page_is("one\n"))?;

        cluster.nodes[2].kill()?;
        page_is("one\n")?;
        cluster.nodes[2].start(&Start::Up)?;
        page_is("one\n")?;
        cluster.wait_ready(PATIENCE)?;
        let first = &cluster.nodes[0];
        let read = wait_until(PATIENCE, "another node reaches the guest", || {
            succeed(first, &["vm", "exec", "web", "--", "cat", "/srv/index.html"])
        })?;
        ensure!(read == "one\n", "{read:?}");

        succeed(first, &["vm", "update", "web", "--env", "GREETING=two"])?;
        wait_until(4 * PATIENCE, "the next start finds the volume as it was", || page_is("one\ntwo\n"))?;
        let client = "wget -qO- http://web.muster/; exit 7";
        let ran = muster(first, &["run", "busybox", "--egress", "web.muster", "--", "sh", "-c", client])?;
        ensure!(ran.status.code() == Some(7) && ran.stdout == b"one\ntwo\n", "{}: {}", ran.status, ran.text());
        Ok(())
    });
}
