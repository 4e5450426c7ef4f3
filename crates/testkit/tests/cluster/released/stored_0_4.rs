//! The data directories in `fixtures/release-17623e2`, and a cluster in which release 0.4.0 runs beside this muster.

use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use testkit::volumes::await_whole;
use testkit::{Cluster, Folder, Node, Shell, Start, free_port, guest_image};

use super::{RELEASE_0_4, replace, unpack_archive, unpack_fixture};
use crate::support::{PATIENCE, wait_tolerant};

const FIXTURE: &str = "release-17623e2";

/// A topic of the fixture. Record N has the offset N - 1, the key N, and N with leading zeros as its value.
struct Topic {
    name: &'static str,
    records: u32,
    value_bytes: usize,
}

/// Its checkpoint has an amendment, which alone names its last archive file.
const AMENDED: Topic = Topic { name: "ledger", records: 117, value_bytes: 100_000 };
/// Its records are only in the tier's store.
const TIERED: Topic = Topic { name: "clicks", records: 68, value_bytes: 100 };
/// A link has copied it from a cluster that is gone.
const LINKED: Topic = Topic { name: "orders", records: 100, value_bytes: 10 };

impl Topic {
    /// Ensures that it has the records of the release, and then the lines of `later` as offset, key and value.
    fn ensure_records(&self, shell: &Shell, later: &str) -> anyhow::Result<()> {
        let Topic { name, records, value_bytes } = self;
        let expected = format!(
            "for n in $(seq {records}); do printf '%d %d %0{value_bytes}d\\n' $((n - 1)) $n $n; done; printf '{later}'"
        );
        let found = format!("kcat -b $BROKER -C -t {name} -e -q -X fetch.wait.max.ms=20 -f '%o %k %s\\n'");
        shell.run(&format!("({expected}) >expected; {found} | cmp - expected")).map(drop)
    }
}

fn shell(folder: &Folder, node: &Node) -> Shell {
    Shell::new(folder, node).with(&format!("BROKER={}", node.kafka))
}

/// Starts the node of `data.tar.xz`. The shell has the address of its HTTP entrance in `$ENTRANCE`.
fn start(folder: &Folder) -> anyhow::Result<(Node, Shell)> {
    let mut node = Node::new("node1", folder.path())?;
    node.data_dir = folder.path().join("data");
    let entrance = format!("127.0.0.1:{}", free_port()?);
    node.arguments.push(format!("--http-listen={entrance}"));
    node.start(&Start::Up)?;
    node.wait_ready(PATIENCE)?;
    let shell = shell(folder, &node).with(&format!("ENTRANCE={entrance}"));
    Ok((node, shell))
}

/// The cluster knows the store under the path that it had when the fixture was made.
fn find_tier(shell: &Shell) -> anyhow::Result<()> {
    shell.run("muster topic configure clicks --config remote.log.copy.disable=true")?;
    shell.soon_says("muster tier configure $PWD/tier --passphrase-secret tier-passphrase", "keep their records in")
}

#[test]
fn the_data_directory_of_0_4_is_whole_and_writable() {
    Folder::scenario("released-data", |folder| {
        unpack_fixture(FIXTURE, folder)?;
        let (mut node, shell) = start(folder)?;
        find_tier(&shell)?;
        shell.says("muster tier status -o json | jq -c '[.topics[].offloaded_records]'", "[68]")?;
        shell.fails("muster topic produce orders early", "link")?;
        shell.run("muster link promote old --force")?;
        for Topic { name, .. } in [AMENDED, TIERED, LINKED] {
            shell.run(&format!("echo key:later | kcat -b $BROKER -P -t {name} -K:"))?;
        }

        node.kill()?;
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        for topic in [AMENDED, TIERED, LINKED] {
            topic.ensure_records(&shell, &format!("{} key later\\n", topic.records))?;
        }
        // The fingerprint of an unchanged context is the same, or this would need a builder.
        shell.says("muster image build notes context --builder none --build-arg A=b", "is up to date")
    });
}

/// The partition of the amended topic is group 2.
fn amended_checkpoint(folder: &Folder) -> anyhow::Result<PathBuf> {
    for entry in std::fs::read_dir(folder.path().join("data/journal"))? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("checkpoint-2-") {
            return Ok(entry.path());
        }
    }
    anyhow::bail!("the ledger has no checkpoint")
}

#[test]
fn a_duplicate_of_0_4_replaces_a_damaged_checkpoint() {
    Folder::scenario("released-duplicate", |folder| {
        unpack_fixture(FIXTURE, folder)?;
        let checkpoint = std::fs::File::options().write(true).open(amended_checkpoint(folder)?)?;
        checkpoint.write_all_at(b"damage", 100)?;
        let (_node, shell) = start(folder)?;
        AMENDED.ensure_records(&shell, "")
    });
}

#[test]
#[ignore = "part of the long suite"]
fn builds_and_folders_of_0_4_are_used_again() {
    Folder::scenario("released-builds", |folder| {
        unpack_fixture(FIXTURE, folder)?;
        let (_node, shell) = start(folder)?;
        let builder = guest_image::busybox(folder);
        for program in ["buildkitd", "buildctl"] {
            let script = format!("{}/fixtures/{FIXTURE}/builder/{program}", env!("CARGO_MANIFEST_DIR"));
            std::fs::copy(script, builder.join("bin").join(program))?;
        }
        // That builder makes an image of what it finds in the cache.
        shell.run(
            "muster image import builder busybox-root; echo built later >context/note
             muster image build notes context --builder builder --build-memory-mib 256",
        )?;
        shell.says("muster run notes -n -- /.muster/bin/cat /notes", "built by 0.4.0\nbuilt later\n")?;

        shell.says("muster app list", "sleeping")?;
        shell.soon_says("curl -s -H host:site.test $ENTRANCE", "a page of 0.4.0")?;
        // The app has settings that its file lacks. A folder with another fingerprint would be a further difference.
        let differences = shell.run("cd site; muster diff || true")?;
        let is_known = differences.contains("0 to create, 1 to update") && !differences.contains("pages");
        ensure!(is_known, "{differences}");
        Ok(())
    });
}

#[test]
#[ignore = "part of the long suite"]
fn a_backup_of_0_4_restores_everything() {
    Folder::scenario("released-backup", |folder| {
        unpack_fixture(FIXTURE, folder)?;
        let mut node = Node::new("node1", folder.path())?;
        node.arguments.push(format!("--http-listen=127.0.0.1:{}", free_port()?));
        node.start(&Start::Up)?;
        node.wait_ready(PATIENCE)?;
        let shell = shell(folder, &node);
        shell.run("muster backup restore latest --store $PWD/backups --passphrase-file passphrase")?;
        for topic in [AMENDED, TIERED, LINKED] {
            topic.ensure_records(&shell, "")?;
        }
        // In the data directory, the offset that the link has copied expires after a week.
        shell.says("muster group describe billing -o json | jq -c '[.partitions[].offset]'", "[40]")?;
        shell.says("muster export", "site-dir-pages:/srv")?;
        shell.says("muster export", "passphrase_secret: tier-passphrase")
    });
}

#[test]
#[ignore = "needs make sql"]
fn the_columns_of_0_4_answer_queries() {
    Folder::scenario("released-parts", |folder| {
        unpack_fixture(FIXTURE, folder)?;
        std::fs::write(folder.path().join("unpacked"), "")?;
        let (_node, shell) = start(folder)?;
        let answer = shell.run(
            r#"curl -sf $MUSTER_API/v1/sql -H content-type:application/json -d '{"query": "select sum(cents) from prices"}' |
               jq -sc '[(.[].rows | values), (.[].summary.read_from_files | values)]'"#,
        )?;
        ensure!(answer.trim() == "[[[5050]],100]", "{answer}");
        // A part that the engine could not read would have been built again.
        let newer = shell.run("find data/query -type f -size +0 -newer unpacked")?;
        ensure!(newer.is_empty(), "these are not the files of the release: {newer}");
        Ok(())
    });
}

/// Starts the nodes of `cluster.tar.xz`, which all have other addresses now.
fn start_cluster(folder: &Folder) -> anyhow::Result<Cluster> {
    unpack_archive(FIXTURE, "cluster", folder)?;
    let mut cluster = Cluster::prepare(folder, 3)?;
    let hint = cluster.nodes[0].peer.to_string();
    for node in &mut cluster.nodes {
        node.arguments = vec!["--peer".into(), hint.clone()];
        node.start(&Start::Up)?;
    }
    cluster.wait_ready(PATIENCE)?;
    Ok(cluster)
}

#[test]
fn a_repair_and_a_move_of_0_4_end_without_loss() {
    Folder::scenario("released-cluster", |folder| {
        let cluster = start_cluster(folder)?;
        let shell = shell(folder, &cluster.nodes[0]);

        // One replica was catching up, and each of the others has a damaged block.
        await_whole(&cluster, "data")?;
        let sound = std::fs::read_to_string(folder.path().join("disk.sha256"))?;
        for node in &cluster.nodes {
            shell.soon_says(&format!("sha256sum {}/volumes/replica-2/disk", node.name), sound.trim())?;
        }

        // The guest was being copied to the second node, which has to drop its copy of the volume.
        let moved = "muster vm inspect db -o json | jq -c '[.phase, .node, .last_move.stage, .last_move.to]'";
        shell.soon_says(moved, r#"["Running","node1","aborted","node2"]"#)?;
        shell.says("muster vm exec db -- cat /data/note", "before the move")?;
        shell.soon_says("ls node2/volumes | xargs printf '%s;' | sed 's/.*/<&>/'", "<replica-2;replica-4;>")
    });
}

/// `blocks NAME COUNT` prints the digest of a file that the fixture's guest has written.
const BLOCKS: &str = r#"blocks() { for n in $(seq $2); do printf "$1-%04091d\n" $n; done | md5sum | cut -c1-32; }"#;

#[test]
#[ignore = "part of the long suite"]
fn guests_read_and_write_the_replicated_volume_of_0_4() {
    Folder::scenario("released-volume", |folder| {
        let mut cluster = start_cluster(folder)?;
        await_whole(&cluster, "data")?;
        cluster.nodes[0].kill_machine()?;
        let shell = shell(folder, &cluster.nodes[2]).with(BLOCKS);
        shell.soon_says("muster kv put probe 1 && echo led", "led")?;
        let [old, new] = [shell.run("blocks old 100")?, shell.run("blocks new 3000")?];
        let read = "muster run minimal -n --node node3 --volume data:/data -- \
                    sh -c 'cp /data/old /data/copy && sync && for it in copy new; do md5sum </data/$it | cut -c1-32; done'";
        shell.says(read, &format!("{old}{new}"))?;

        cluster.nodes[0].start(&Start::Up)?;
        cluster.wait_ready(PATIENCE)?;
        shell.run("muster volume clone data monday --snapshot monday")?;
        let read = "muster run minimal -n --volume monday:/data -- sh -c 'test ! -e /data/new && md5sum /data/old'";
        shell.says(read, old.trim())
    });
}

#[test]
#[ignore = "part of the long suite, needs ../shared/released"]
fn guests_move_between_0_4_and_this_muster() {
    Folder::scenario("mixed-moves", |folder| {
        let program = RELEASE_0_4.unpack(folder)?;
        let mut cluster = Cluster::prepare(folder, 3)?;
        cluster.nodes.iter_mut().for_each(|node| node.program = Some(program.clone()));
        cluster.form()?;
        cluster.wait_ready(PATIENCE)?;
        wait_tolerant(&cluster.nodes[0])?;
        let shell = shell(folder, &cluster.nodes[2]);
        shell.run(
            "muster cluster hold
             muster volume create shared --size 32M --replicas 3; muster volume create own --size 32M --node node1
             muster vm create db --volume shared:/shared --volume own:/own --wait",
        )?;
        // The guest adds a line to a file in its memory and on each volume. It reads those from the disks again.
        let mut lines = String::new();
        let mut ensure_continues = |step: &str| {
            lines += &format!("{step}\n");
            let script = format!(
                "echo {step} | tee -a /tmp/log /shared/log >>/own/log; sync; echo 3 >/proc/sys/vm/drop_caches
                 cat /tmp/log /shared/log /own/log"
            );
            shell.soon_says("muster vm exec db -- echo reached", "reached")?;
            shell.says(&format!("muster vm exec db -- sh -c '{script}'"), &lines.repeat(3)).context(step.to_owned())
        };
        ensure_continues("started")?;
        replace(&mut cluster, 0, None)?;
        ensure_continues("adopted by this muster")?;
        shell.run("muster vm move db --to node2 --wait")?;
        ensure_continues("moved to the release")?;
        shell.soon_says("muster vm move db --to node1 --wait", "has moved")?;
        ensure_continues("moved from the release")?;
        replace(&mut cluster, 0, Some(program))?;
        ensure_continues("adopted by the release")?;
        await_whole(&cluster, "shared").map(drop)
    });
}
