//! What people give to the command line: odd lines, large records, and variables whose value went missing.

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, save_in_every_way};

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
        ] {
            shell.fails(&format!("muster {command}"), says)?;
        }
        shell.says("muster topic list --deadline 11m", "--deadline is shortened to 10")?;
        shell.says("muster topic list", "log")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn logs_and_archives_are_read_however_they_were_saved() {
    Folder::scenario("saved-inputs", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        // A bundle takes only the end of the long log.
        shell.run(
            r"printf 'Grüße\npassword=hunter2\nend\n' > short; yes $(seq 99) | head -n 9000 | cat - short > long",
        )?;
        for (log, part) in [("short", "cat"), ("long", "tail -n 3")] {
            let mut ways = save_in_every_way(folder.path(), log)?;
            // Redacting a long log takes seconds.
            ways.retain(|way| log == "short" || way.ends_with("marked-cr"));
            shell
                .run(&format!("muster debug bundle {log}.tgz --log {}/{log}", ways.join(&format!("/{log} --log "))))?;
            shell.run(&format!("tar -xzf {log}.tgz; rm -r saved"))?;
            for (number, way) in (1..).zip(ways) {
                let found = shell.run(&format!("{part} muster-bundle/local/{number}.log"))?;
                ensure!(found.trim_end() == "Grüße\npassword=[redacted]\nend", "{way}/{log}: {found:?}");
            }
        }
        shell.run("[ $(wc -c < muster-bundle/local/1.log) -lt 2000000 ]")?;
        shell.fails("muster debug bundle --log /dev/zero", "not a regular file")?;

        let shell = shell.with(r#"pack() { tar -C root --mtime @1 "$@" -c .; }"#);
        shell.run("mkdir -p root/bin; cp /bin/busybox root/bin; pack | muster image import app -")?;
        for (saving, refusal) in [
            ("pack --format ustar", None),
            ("pack --format pax", None),
            ("pack | gzip -1", None),
            ("pack | zstd", None),
            ("pack | xz -0", Some("xz -d")),
            ("pack | head -c 9000", Some("error")),
            // The `>` of Windows PowerShell does this to the output of `docker save`.
            ("pack | iconv -f LATIN1 -t UTF-16", Some("error")),
            ("true", Some("error")),
        ] {
            shell.run(&format!("{saving} > 'my file (cöpy 2)'"))?;
            for import in ["muster image import app my\\ file*", "cat my\\ file* | muster image import app -"] {
                match refusal {
                    None => shell.says(import, "up to date"),
                    Some(reason) => shell.fails(import, reason),
                }
                .map_err(|error| error.context(saving))?;
            }
        }
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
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
