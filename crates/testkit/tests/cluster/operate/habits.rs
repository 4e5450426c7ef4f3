//! Commands as people type them without the manual.

use std::time::Duration;

use anyhow::ensure;
use testkit::{Cluster, Folder, Shell, Start, wait_until};

const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn short_verbs_units_and_several_names_work() {
    Folder::scenario("habits", |folder| {
        let cluster = Cluster::start(folder, 1)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.soon_says("muster status | head -1", ": 1 node, no fault tolerance")?;
        shell.run("! muster status | grep -i 'term \\|epoch'")?;
        shell.says("muster status --verbose", "term ")?;
        shell.says("muster kv set a 1; muster kv set b 2; muster kv rm a b; muster --json kv ls", r#""keys": []"#)?;
        shell.says("muster topic create t1 --config retention.ms=1d --json", r#""retention.ms": "86400000""#)?;
        shell.says("muster topic configure t1 --config retention.bytes=1.5G", "retention.bytes=1610612736")?;
        shell.fails("muster topic configure t1 --config retention.ms=1G", "retention.ms")?;
        shell.run("echo 'topics: [{name: t2, config: {retention.ms: 2h}}]' >m.yaml; muster apply -f m.yaml --yes")?;
        shell.run("! muster diff -f m.yaml | grep retention")?;
        shell.says("muster vm create big --memory 1G --node-label on=nothing --json", r#""memory_mib": 1024"#)?;
        shell.says("muster vm stop big; muster vm restart big; muster logs big; muster ls", "Pending")?;

        shell.run(
            r#"muster kv set app:x 1; mkdir bin; ln -s "$MUSTER_BIN" bin/muster; muster completion bash >script"#,
        )?;
        for (line, expect) in [
            ("vm cre", "create"),
            ("api-token create --ro", "--role"),
            ("status --output j", "json"),
            ("topic rm t1 t", "t1 t2"),
            ("logs b", "big"),
            ("events b", "big"),
            ("kv get app:", "x"),
            ("vm create x --node=n", "node1"),
            ("vm create x --node n", "node1"),
        ] {
            let words = format!("COMP_WORDS=(muster {line}); COMP_CWORD={}", line.split(' ').count());
            let complete = format!(
                r#"COMP_LINE="muster {line}"; COMP_POINT=99; _muster muster "${{COMP_LINE##*[ =:]}}"; echo =${{COMPREPLY[*]}}="#
            );
            shell.says(&format!("PATH=bin:$PATH bash -c '. ./script; {words}; {complete}'"), &format!("={expect}="))?;
        }

        shell.fails("muster exec big hostname", "before the command")?;
        shell.fails("muster rm topic big", "did you mean `muster topic rm big`")?;
        shell.fails("muster topic rm t1 --dry-run", "--dry-run")?;
        shell.says("muster topic describe t1 t2 --json | head -1", "[")?;
        shell.fails("muster topic rm t1 missing t2", "failed for 1 of 3 names")?;
        shell.says("muster rm big; muster topic ls --hide-system", "no topics")?;
        shell.soon_says("muster events t2 --kind topic. -n 1", "topic.deleted")
    });
}

#[test]
fn the_command_line_outlives_its_node() {
    Folder::scenario("cli-failover", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.soon_says("muster status", "survives the loss of 1 node")?;
        let events = shell.start("events", r#"exec "$MUSTER_BIN" events -f --kind topic.created"#)?;
        let shows = |topic: &str| {
            wait_until(LIMIT, "the event is shown once", || {
                ensure!(events.output().matches(topic).count() == 1, "{}", events.output());
                Ok(())
            })
        };
        shell.run("muster topic create first")?;
        shows("first")?;
        cluster.nodes[0].kill()?;
        cluster.meta_leader(LIMIT)?;
        shell.says("muster topic create second", "does not answer; asking")?;
        shows("second").and(shows("first"))?;
        shell.says("muster topic describe first", "node1(down)")?;
        shell.fails("muster --api $MUSTER_API status", "no node answers")?;
        shell.fails("muster node can-restart", "no node answers")?;

        // Another cluster on a remembered port is not used.
        cluster.nodes[1].kill()?;
        let stranger = &mut cluster.nodes[2];
        stranger.kill()?;
        stranger.data_dir = folder.path().join("stranger");
        stranger.start(&Start::Up)?;
        stranger.wait_ready(LIMIT)?;
        shell.fails("muster kv set a 1", "no node answers")
    });
}
