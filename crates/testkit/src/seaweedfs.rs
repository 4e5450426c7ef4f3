//! A real S3 server on loopback, and a proxy that makes it distant or unreachable.

#![allow(clippy::missing_errors_doc, reason = "each function fails if the server does not start")]

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::Duration;

use anyhow::ensure;
use serde_json::json;

use crate::{Process, Shell, free_port, tcp_is_closed, wait_until};

pub fn serve(shell: &Shell, port: u16) -> anyhow::Result<Process> {
    serve_with(shell, port, "")
}

/// `more` are further flags.
pub fn serve_with(shell: &Shell, port: u16, more: &str) -> anyhow::Result<Process> {
    let weed = crate::target_directory()?.join("seaweedfs/bin/weed");
    ensure!(weed.exists(), "{} is missing: run `scripts/setup --s3`", weed.display());
    let key = json!({ "accessKey": "MADEUPID", "secretKey": "madeupsecret" });
    let users = json!({ "identities": [{ "name": "a", "credentials": [key], "actions": ["Admin"] }] });
    let policy = |statement| json!({ "Version": "2012-10-17", "Statement": [statement] });
    let all = policy(json!({ "Effect": "Allow", "Action": ["s3:*"], "Resource": ["*"] }));
    let trust = policy(json!({ "Effect": "Allow", "Action": ["sts:AssumeRole"], "Principal": "*" }));
    let roles = json!({
        "sts": { "tokenDuration": "1h", "maxSessionLength": "12h", "issuer": "test", "signingKey": "abcd".repeat(11) },
        "policies": [{ "name": "all", "document": all }],
        "roles": [{
            "roleName": "backup", "roleArn": "arn:aws:iam::role/backup", "attachedPolicies": ["all"], "trustPolicy": trust,
        }],
    });
    let mut start = format!(
        "mkdir weed; echo '{users}' > users.json; echo '{roles}' > roles.json
         exec {} server -dir=weed -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=64 \
         -volume.max=400 -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3 -s3.localSocket=s3.sock \
         -s3.config=users.json -s3.iam.config=roles.json -s3.domainName=s3.localhost -s3.port.iceberg=0 \
         -s3.port={port} -s3.port.grpc={} {more}",
        weed.display(),
        free_port()?
    );
    for part in ["master", "volume", "filer"] {
        start += &format!(" -{part}.port={} -{part}.port.grpc={}", free_port()?, free_port()?);
    }
    let mut server = shell.start("seaweedfs", &start)?;
    wait_until(Duration::from_secs(150), "SeaweedFS listens", || {
        server.ensure_running()?;
        ensure!(!tcp_is_closed(([127, 0, 0, 1], port).into()), "its port is closed");
        Ok(())
    })?;
    Ok(server)
}

/// The way to the server.
#[derive(Default)]
pub struct Route {
    /// Each request waits so long.
    pub delay_ms: AtomicU64,
    pub is_cut: AtomicBool,
}

/// The bucket `records`, which the cluster of `shell` uses for encrypted tiers.
pub struct TierBucket {
    pub route: Arc<Route>,
    /// Its function `s3 PATH [CURL_OPTION...]` reaches the bucket directly, and `objects` lists the tiers.
    pub shell: Shell,
    _server: Process,
}

impl TierBucket {
    pub fn start(shell: &Shell) -> anyhow::Result<TierBucket> {
        let (port, listener) = (free_port()?, TcpListener::bind("127.0.0.1:0")?);
        let (server, proxy, route) = (serve(shell, port)?, listener.local_addr()?, Arc::<Route>::default());
        let shared = route.clone();
        thread::spawn(move || listener.incoming().flatten().for_each(|client| _ = connect(client, port, &shared)));
        let shell = shell.with(&format!(
            r#"s3() {{ path=$1; shift; curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 -u MADEUPID:madeupsecret \
                -H x-amz-content-sha256:UNSIGNED-PAYLOAD "$@" "http://127.0.0.1:{port}/records$path"; }}
            objects() {{ s3 '?list-type=2' > listed && tr '<' '\n' < listed | sed -n 's,^Key>\(tiers/.*[0-9]\)$,/\1,p'; }}"#
        ));
        shell.soon_says("s3 '' -X PUT", "")?;
        shell.run(&format!(
            "echo MADEUPID:madeupsecret | muster secret put s3 -; echo a made-up passphrase | muster secret put phrase -
            muster tier configure s3://records --endpoint http://{proxy} --keys-secret s3 --passphrase-secret phrase"
        ))?;
        Ok(TierBucket { route, shell, _server: server })
    }
}

fn connect(client: TcpStream, port: u16, route: &Arc<Route>) -> io::Result<()> {
    let server = TcpStream::connect(("127.0.0.1", port))?;
    let is_answered = Arc::new(AtomicBool::new(true));
    for (mut from, mut to, is_answer) in [(client.try_clone()?, server.try_clone()?, false), (server, client, true)] {
        let (route, is_answered) = (route.clone(), is_answered.clone());
        to.set_nodelay(true)?;
        thread::spawn(move || {
            let mut buffer = vec![0; 256 << 10];
            while let Ok(length @ 1..) = from.read(&mut buffer)
                && !route.is_cut.load(SeqCst)
            {
                if is_answered.swap(is_answer, SeqCst) && !is_answer {
                    thread::sleep(Duration::from_millis(route.delay_ms.load(SeqCst)));
                }
                to.write_all(&buffer[..length])?;
            }
            to.shutdown(Shutdown::Both)
        });
    }
    Ok(())
}
