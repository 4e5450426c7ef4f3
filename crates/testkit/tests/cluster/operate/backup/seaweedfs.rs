//! A store on a real S3 server: SeaweedFS on loopback.

use anyhow::ensure;
use serde_json::json;
use testkit::{Cluster, Folder, Process, Shell, free_port};

use super::{json, shell};
use crate::stock_clients::client::installed;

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
    let server = testkit::seaweedfs::serve(shell, port)?;
    let python = installed("s3")?.join("bin/python");
    shell
        .run(&format!("AWS_EC2_METADATA_DISABLED=true {} -c '{PREPARE}' http://127.0.0.1:{port}", python.display()))?;
    Ok(server)
}

#[test]
#[ignore = "part of the long suite"]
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
