//! What people give to the command line: odd lines, large records, and variables whose value went missing.

use testkit::{Cluster, Folder, Shell};

#[test]
fn lines_arrive_and_empty_restrictions_are_refused() {
    Folder::scenario("inputs", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.run("muster access enable; muster topic create log")?;
        let produce =
            r"printf '\357\273\277one\r\n\033[32mok\r\nGr\374n\r\n' | muster topic produce log - --lines --key abcd";
        shell.says(produce, "3 records")?;
        shell.says("muster topic consume log --format '[{key} {value}]'", "[abcd one]")?;
        for variable in ["MUSTER_TOKEN", "MUSTER_API", "MUSTER_FINGERPRINT", "MUSTER_CA"] {
            shell
                .fails(&format!("{variable}=' ' muster topic delete log"), &format!("{variable} is set, but empty"))?;
        }
        for (command, says) in [
            ("api-token create ci --role admin:", "is empty"),
            ("user create ann --password-file /dev/null", "is empty"),
            ("backup create --store $PWD/store --passphrase-file /dev/null", "is empty"),
            ("vm create web --egress ''", "--egress"),
            ("vm create web --node ''", "node"),
            ("acl add admin --topic '' --prefixed --operation read", "error"),
            ("acl add admin --topic log --host '' --operation read", "host"),
            ("topic delete log --deadline 11m", "can be at most 10"),
        ] {
            shell.fails(&format!("muster {command}"), says)?;
        }
        shell.says("muster topic list", "log")
    });
}

#[test]
#[ignore = "part of make test-long"]
fn records_are_as_large_as_their_topic_allows() {
    Folder::scenario("large-records", |folder| {
        let cluster = Cluster::start(folder, 2)?;
        let shells: Vec<_> = cluster.nodes.iter().map(|node| Shell::new(folder, node)).collect();
        shells[0].run(
            r#"muster topic create small; muster topic create big --replication-factor 1 --config max.message.bytes=16777216
            head -c 16777000 /dev/urandom > 0; head -c 16777000 /dev/zero | tr '\0' '"' > 1"#,
        )?;
        // One of the nodes has to forward the record.
        for (at, shell) in shells.iter().enumerate() {
            shell.run(&format!("muster topic produce big - < {at}"))?;
        }
        shells[0].run("muster topic produce big after")?;
        for shell in &shells {
            shell.says("muster topic consume big --format '{offset}'", "0\n1\n2\n")?;
        }
        shells[0].run("muster topic consume big --from 1 --limit 1 --format '{value}' | tr -d '\n' | cmp - 1")?;
        shells[0]
            .fails("muster topic produce small - < 0", "muster topic configure small --config max.message.bytes")?;
        shells[0].fails("muster topic produce big - < /dev/zero", "larger than 16 MiB")
    });
}
