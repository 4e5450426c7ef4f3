//! A store on a real S3 server: SeaweedFS on loopback.

use anyhow::{Context, ensure};
use serde_json::json;
use testkit::{Cluster, Folder, Process, Shell, free_port, tcp_is_closed, wait_until};

use super::{json, shell};
use crate::stock_clients::client::installed;
use crate::support::PATIENCE;

/// Makes the buckets `plain` and `locked`, and writes a temporary key to files.
const PREPARE: &str = r#"
import boto3, sys
session = boto3.Session("MADEUPID", "madeupsecret", region_name="us-east-1")
s3, sts = (session.client(service, endpoint_url=sys.argv[1]) for service in ("s3", "sts"))
s3.create_bucket(Bucket="plain")
s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=lock)
for name, value in sts.assume_role(RoleArn="arn:aws:iam::role/backup", RoleSessionName="test")["Credentials"].items():
    open(name, "w").write(f"{value}\n")
"#;

fn serve(shell: &Shell, port: u16) -> anyhow::Result<Process> {
    // The test program is TARGET/PROFILE/deps/cluster-HASH.
    let weed = std::env::current_exe()?.ancestors().nth(3).context("no target directory")?.join("seaweedfs/bin/weed");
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
         -volume.max=100 -volume.minFreeSpace=0 -filer.localSocket=filer.sock -s3 -s3.localSocket=s3.sock \
         -s3.config=users.json -s3.iam.config=roles.json -s3.domainName=s3.localhost -s3.port.iceberg=0 \
         -s3.port={port} -s3.port.grpc={}",
        weed.display(),
        free_port()?
    );
    for part in ["master", "volume", "filer"] {
        start += &format!(" -{part}.port={} -{part}.port.grpc={}", free_port()?, free_port()?);
    }
    let mut server = shell.start("seaweedfs", &start)?;
    wait_until(5 * PATIENCE, "SeaweedFS listens", || {
        server.ensure_running()?;
        ensure!(!tcp_is_closed(([127, 0, 0, 1], port).into()), "its port is closed");
        Ok(())
    })?;
    let python = installed("s3")?.join("bin/python");
    shell
        .run(&format!("AWS_EC2_METADATA_DISABLED=true {} -c '{PREPARE}' http://127.0.0.1:{port}", python.display()))?;
    Ok(server)
}

#[test]
#[ignore = "part of make test-long"]
fn records_come_back_from_a_real_s3_server() {
    Folder::scenario("backup-seaweedfs", |folder| {
        let port = free_port()?;
        let by_address = format!("http://127.0.0.1:{port}");
        let by_name = format!("http://s3.localhost:{port}");
        let mut cluster = Cluster::prepare(folder, 1)?;
        // The server is also the proxy, so BUCKET.s3.localhost is never looked up.
        cluster.nodes[0].environment =
            vec![("HTTP_PROXY".into(), by_address.clone()), ("NO_PROXY".into(), "127.0.0.1".into())];
        cluster.form()?;
        let shell = shell(folder, &cluster.nodes[0]);
        let _server = serve(&shell, port)?;
        shell.run("echo madeupsecret > secret; muster topic create orders --partitions 2")?;
        let key = "--access-key-id MADEUPID --secret-access-key-file secret";
        let temporary = "--access-key-id $(cat AccessKeyId) --secret-access-key-file SecretAccessKey";
        for (name, store) in [
            ("plain", format!("plain/a --endpoint {by_address} {key}")),
            ("locked", format!("locked/a --endpoint {by_address} {key}")),
            ("temporary", format!("plain/b --endpoint {by_address} {temporary} --session-token-file SessionToken")),
            ("virtual", format!("plain/c --endpoint {by_name} --region eu-west-1 --virtual-host {key}")),
        ] {
            shell.run(&format!(
                "muster backup schedule --store s3://{store} --unencrypted-secrets --at 2100-01-01T00:00:00Z
                 random orders 1; muster backup create --unencrypted-secrets
                 random orders 1; muster backup create --unencrypted-secrets --keep 1
                 muster backup verify; muster backup restore latest --topic orders --as {name}
                 records orders > expected; test -s expected; records {name} | cmp - expected"
            ))?;
            ensure!(json(&shell, "muster backup list")?["backups"].as_array().map(Vec::len) == Some(1), "{name}");
        }
        let without_token = format!("muster backup list --store s3://plain/b --endpoint {by_address} {temporary}");
        shell.fails(&without_token, "InvalidAccessKeyId")?;

        let status = json(&shell, "muster backup status --with-access")?;
        let expected = json!({
            "endpoint": by_name, "region": "eu-west-1", "access_key_id": "MADEUPID",
            "virtual_host": true, "has_session_token": false,
        });
        ensure!(status["schedule"]["access"] == expected, "{status}");
        shell.run("muster access enable; muster api-token create ci --role operator -o json | jq -r .token > token")?;
        shell.fails("MUSTER_TOKEN=$(cat token) muster backup status --with-access", "admin")
    });
}
