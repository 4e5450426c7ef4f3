//! `muster debug bundle`.

use std::net::TcpListener;

use anyhow::ensure;
use testkit::{Cluster, Folder, Node, Shell, Start, guest_image};

use crate::support::PATIENCE;

/// Part of every secret that the tests choose themselves. Those that muster generates are collected in the file `planted`.
const MARK: &str = "correct-horse-battery";

/// Unpacks a bundle, and looks for every secret in every file.
fn ensure_clean(shell: &Shell, bundle: &str) -> anyhow::Result<()> {
    shell.run(&format!("rm -rf muster-bundle; tar -xzf {bundle}; echo {MARK} >>planted"))?;
    shell.says(&format!("stat -c %a {bundle}"), "600")?;
    // An empty pattern would match everything, so each is a secret that was really obtained.
    let found = shell.run("grep -rnF -f planted muster-bundle || [ $? = 1 ]")?;
    ensure!(found.is_empty(), "a secret is in the bundle: {found:.2000}");
    Ok(())
}

fn plant(shell: &Shell, node: &Node, hook: &TcpListener) -> anyhow::Result<()> {
    let (kafka, hook) = (node.kafka, hook.local_addr()?);
    shell.run(&format!(
        "muster secret put db {MARK}-secret
         muster kv put settings {MARK}-value
         muster topic create orders
         echo {MARK}-key:{MARK}-record | kcat -P -b {kafka} -t orders -K :
         muster webhook create chat http://{hook}/{MARK}-path?key={MARK}-query --bearer-secret db
         echo {MARK}-passphrase >passphrase; echo {MARK}-access-key >access-key
         muster backup schedule --store $PWD/backups --passphrase-file passphrase
         ! muster backup list --store s3://none --endpoint http://{hook} --access-key-id id --deadline 1s \
             --secret-access-key-file access-key --passphrase-file passphrase
         muster access enable --trial
         echo {MARK}-password | muster user create ann --role viewer --password-file -
         muster user create bob --role viewer -o json | jq -er .password >>planted
         muster user invite eve --role viewer | grep -o 'muster_[0-9a-f]*' >>planted
         muster api-token create ci --role admin -o json | jq -er .token | tee ci.token >>planted
         muster tls issue ann -o json | jq -er .key | grep -v -- ----- | grep '.\\{{20\\}}' >>planted
         MUSTER_TOKEN=$(cat ci.token) muster whoami
         ! MUSTER_TOKEN={MARK}-wrong muster whoami
         muster access enable"
    ))?;
    Ok(())
}

#[test]
fn a_bundle_has_every_node_and_no_secret() {
    Folder::scenario("bundle", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        let verbose =
            vec![("MUSTER_LOG".to_owned(), "debug".to_owned()), ("AWS_SECRET_ACCESS_KEY".into(), MARK.into())];
        let key_file = folder.path().join("secrets.key");
        std::fs::write(&key_file, MARK.repeat(3))?;
        cluster.nodes[0].arguments = vec!["--secrets-key-file".into(), key_file.display().to_string()];
        cluster.nodes[0].environment = verbose.clone();
        cluster.form()?;
        let token = cluster.token(5)?;
        let second = cluster.add()?;
        let config = second.write_config(&format!("join = \"{token}\"\nsecrets_key_file = {key_file:?}\n"))?;
        second.environment = verbose;
        second.start(&Start::Config(config.clone()))?;
        cluster.wait_ready(PATIENCE)?;
        let (shell, hook) = (Shell::new(folder, &cluster.nodes[0]), TcpListener::bind("127.0.0.1:0")?);
        shell.run(&format!("echo {token} | cut -c 20-90 >planted"))?;
        for key in cluster.nodes.iter().map(|node| node.data_dir.join("identity.key").display().to_string()) {
            shell.run(&format!("base64 {key} >>planted; od -An -tx1 -w32 {key} | tr -d ' ' >>planted"))?;
        }
        plant(&shell, &cluster.nodes[0], &hook)?;
        shell.run(&format!("printf 'join {token}\\npassword={MARK} user=ann\\n' | cat - ci.token >own.log"))?;

        shell.says("muster debug bundle all.tar.gz --log own.log", "wrote all.tar.gz")?;
        ensure_clean(&shell, "all.tar.gz")?;
        shell.says("jq -c .missing muster-bundle/bundle.json", "[]")?;
        for (file, text) in [
            ("nodes/node2/settings.toml", "join = \"muster1_...\""),
            ("nodes/node2/metrics.txt", "muster_build_info"),
            ("nodes/node2/host.txt", "identity.key"),
            ("nodes/node2/node.log", " DEBUG "),
            ("cluster/events.json", "topic.created"),
            ("cluster/cluster.doctor.json", "disk-sync"),
            ("cluster/process.list.json", "orders/0"),
            ("local/1.log", "password=[redacted] user=ann"),
        ] {
            shell.run(&format!("grep -qF '{text}' muster-bundle/{file}"))?;
        }
        shell.fails("muster debug bundle all.tar.gz", "File exists")?;
        shell.fails("muster debug bundle new.tar.gz --log none.log", "cannot read none.log")?;

        cluster.nodes.iter_mut().try_for_each(Node::kill)?;
        let line = format!("muster debug bundle new.tar.gz --config {}", config.display());
        shell.says(&line, "missing: the cluster: no node answers")?;
        ensure_clean(&shell, "new.tar.gz")?;
        shell.says("ls muster-bundle/local", "doctor.json\nhost.txt\nsettings.toml")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn what_a_guest_knows_and_prints_stays_out() {
    Folder::scenario("bundle-vm", |folder| {
        let mut cluster = Cluster::prepare(folder, 1)?;
        cluster.nodes[0].environment = vec![("MUSTER_LOG".into(), "debug".into())];
        cluster.form()?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run(&format!(
            "muster image import busybox {}
             muster secret put db {MARK}-secret
             echo {MARK}-file >file
             muster vm create app --image busybox --egress none --restart never --secret DB=db -e KEY={MARK}-variable \
                 --file file:/file --health-cmd 'echo $DB {MARK}; exit 1' --health-interval 1s --health-retries 1 --health-start-period 1s \
                 -- sh -c 'echo $DB $KEY {MARK}-argument; sleep 9999'",
            guest_image::busybox(folder).display()
        ))?;
        shell.soon_says("muster vm list", &format!("{MARK}-secret"))?;
        shell.run("muster debug bundle vm.tar.gz")?;
        ensure_clean(&shell, "vm.tar.gz")?;
        shell.says("grep 'the health check' muster-bundle/cluster/vm.list.json", "[redacted]")
    });
}
