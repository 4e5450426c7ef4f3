//! What goes along when a guest moves.

use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testkit::{Cluster, Folder, Node, Shell, Signal, Start, holds_for, wait_until};

use super::{READER, begin_slow_move, ensure_only_on, ensure_undisturbed, shell, start_writer};
use crate::disks::LIMIT;
use crate::witness::{PATIENCE, Witness, console_ticks, isolated, scenario};

#[test]
#[ignore = "part of the vms suite"]
fn a_guest_takes_its_disks_connections_and_console_along() -> Result<()> {
    scenario("move", |folder, witness| {
        let cluster = Cluster::start(folder, 3)?;
        let shell = start_writer(folder, &cluster, witness)?;
        shell.run("guest 'echo before >/data/note'; muster volume snapshot data old; muster volume wait data; guest 'rm /data/note'")?;
        let mut command = shell.start("exec", "guest 'until [ -e /enough ]; do sleep 1; done; echo survived'")?;
        let identity = shell.run("field '[.id, .epoch, .incarnation]'; guest 'cat /proc/sys/kernel/random/boot_id'")?;
        let terms = cluster.nodes[0].terms()?;
        for target in ["node3", "node2", "node1", "node3"] {
            shell.says(&format!("muster vm move web --to {target} --wait"), &format!("to {target} in"))?;
            print!("{}", shell.run("field .last_move.summary")?);
            ensure_only_on(&cluster, &shell, target)?;
            ensure_undisturbed(&cluster, witness)?;
            shell.run(READER)?;
        }
        shell.says("field '[.id, .epoch, .incarnation]'; guest 'cat /proc/sys/kernel/random/boot_id'", &identity)?;
        ensure!(cluster.nodes[0].terms()?["__meta"] == terms["__meta"], "the moves have caused an election");
        let console = console_ticks(&cluster.nodes[0], "web")?;
        ensure!(console.iter().zip(1..).all(|(tick, counter)| tick.counter == counter), "the console has {console:?}");
        shell.run("guest 'touch /enough'")?;
        let ended = command.wait(PATIENCE)?;
        ensure!(ended.status.success() && ended.text().contains("survived"), "{}", ended.text());
        shell.says("muster events | grep -c vm.moved", "4")?;

        // The copies are what a restart finds, and the snapshot has come along.
        let written: u64 = shell.run(READER)?.trim().parse()?;
        shell.run("muster vm restart web --wait")?;
        ensure!(shell.run(READER)?.trim().parse::<u64>()? >= written, "lines are lost");
        shell.run("muster vm stop web; muster vm wait web --until stopped; muster volume restore data old; muster volume wait data")?;
        shell.says("muster vm start web; muster vm wait web; guest 'cat /data/note'", "before")
    })
}

#[test]
#[ignore = "part of the vms suite"]
fn a_clone_a_replica_an_attempt_and_a_guest_with_a_role_move_in_a_drain() -> Result<()> {
    isolated("move-drain", |folder| {
        let mut cluster = Cluster::start(folder, 3)?;
        let shell =
            shell(folder, &cluster).with("attempt() { muster vm list -o json | jq -r '.vms[].name' | grep long; }");
        // Only node2 takes VMs at first.
        shell.run(
            "muster node drain node1; muster node drain node3; muster cluster configure --config vm.move.relay.ms=3000
             muster vm create warm --wait; muster vm exec warm -- sh -c 'echo prepared >/tmp/note'
             muster template create base --from warm; muster vm delete warm",
        )?;
        shell.run(
            "muster job create long -- sh -c 'until [ -e /enough ]; do sleep 1; done; echo finished'; muster job run long
             muster vm create clone --template base --wait; muster vm create pinned --node node2 --wait
             muster vm create web --role viewer --wait -- nc -ll -p 7 -e cat
             muster app deploy echo --publish 127.0.0.1:7007:7 --wait -- nc -ll -p 7 -e cat
             muster vm exec clone -- sh -c '(n=0; while sleep 0.2; do echo $((n+=1)); done | nc web.muster 7 >/tmp/echoed) >/dev/null 2>&1 &'
             muster vm wait $(attempt); muster node resume node1; muster node resume node3",
        )?;
        let plan = shell.run("muster node drain node2 --dry-run")?;
        ensure!(plan.matches("moves live to").count() == 4, "{plan}");
        ensure!(plan.contains("VM pinned cannot move live: it is pinned to its node"), "{plan}");
        let mut relayed = wait_until(PATIENCE, "the app answers", || echo(TcpStream::connect("127.0.0.1:7007")?))?;

        shell.run("muster node drain node2 --wait")?;
        shell.says(
            "muster vm list -o json | jq -c '[.vms[] | select(.name != \"pinned\") | .incarnation]'",
            "[1,1,1,1]",
        )?;
        shell.run("muster vm exec $(attempt) -- touch /enough || true")?;
        shell.soon_says("muster job logs long", "finished")?;
        ensure!(relayed.read(&mut [0]).is_ok_and(|count| count == 0), "the relay has outlasted the drain");
        cluster.nodes[1].kill_machine()?;
        wait_until(PATIENCE, "the app answers again", || echo(TcpStream::connect("127.0.0.1:7007")?))?;
        shell.soon_says("guest 'wget -qO- $MUSTER_API/v1/vms/web'", "\"name\":\"web\"")?;
        let lines = shell.run("muster vm exec clone -- sh -c 'wc -l </tmp/echoed'")?.trim().parse::<u64>()? + 3;
        let check =
            format!("awk \"\\$1 != NR {{ exit 1 }}\" /tmp/echoed && sed -n {lines}p /tmp/echoed && cat /tmp/note");
        shell.soon_says(&format!("muster vm exec clone -- sh -c '{check}'"), &format!("{lines}\nprepared"))?;
        // A guest that has moved can still be saved.
        shell.says(
            "muster vm suspend clone; muster vm resume clone --wait; muster vm exec clone -- cat /tmp/note",
            "prepared",
        )?;
        shell.fails("muster vm move clone", "continues a suspension")
    })
}

fn echo(mut connection: TcpStream) -> Result<TcpStream> {
    connection.set_read_timeout(Some(PATIENCE))?;
    connection.write_all(b"ping")?;
    connection.read_exact(&mut [0; 4])?;
    Ok(connection)
}

/// A boot sector that prints the alphabet on the serial port without end, a letter every half second.
const ALPHABET: &[u8] = b"\xba\xf8\x03\xb3\x61\x88\xd8\xee\xb0\x0a\xee\xfe\xc3\x80\xfb\x7b\x75\x02\xb3\x61\xb9\x09\x00\xfb\xf4\xe2\xfc\xeb\xe8";
/// An active partition of 2,048 sectors.
const PARTITION: &[u8] = b"\x80\x00\x02\x00\x83\x00\x02\x00\x00\x08\x00\x00\x00\x08";

#[test]
#[ignore = "part of the vms suite"]
fn a_whole_system_without_an_agent_moves() -> Result<()> {
    isolated("move-system", |folder| {
        let disk = File::create(folder.path().join("alphabet.raw"))?;
        disk.set_len(4 << 20)?;
        for (bytes, offset) in [(ALPHABET, 0), (PARTITION, 446), (b"\x55\xaa", 510)] {
            disk.write_all_at(bytes, offset)?;
        }
        let cluster = Cluster::start(folder, 2)?;
        // Without an agent, it counts as running after three minutes.
        let shell = shell(folder, &cluster).with_patience(Duration::from_secs(900));
        shell
            .run("muster image import alphabet alphabet.raw; muster vm create web --image alphabet -m 256 --cpus 2")?;
        shell.soon_says("field .phase", "Running")?;
        shell.run("muster vm move web --wait; muster vm move web --wait")?;
        let letters = || anyhow::Ok(shell.run("muster vm logs web | grep -x '[a-z]' | tr -d '\\n'")?);
        let moved_at = letters()?.len();
        let all = wait_until(PATIENCE, "it prints on", || {
            Some(letters()?).filter(|it| it.len() > moved_at + 3).context("no letters")
        })?;
        // The first letter can share its line with the firmware's last words.
        let expected = ('a'..='z').cycle().skip(usize::from(all.starts_with('b')));
        ensure!(all.chars().zip(expected).all(|(printed, next)| printed == next), "it has printed {all}");
        Ok(())
    })
}

/// The nodes that are stopped, so that the cluster cannot decide.
const MAJORITY: [usize; 3] = [0, 3, 4];

/// Returns when node2 has halted the guest and node3 has all of it, without a decision.
fn halt_between_hosts(folder: &Folder, witness: &Witness) -> Result<(Cluster, Shell)> {
    let mut cluster = Cluster::start(folder, 5)?;
    let shell = shell(folder, &cluster);
    shell.run("for node in node1 node3 node4 node5; do muster node drain $node; done")?;
    witness.create_vm(&cluster.nodes[0], "web", &["--failover=no"])?;
    shell.run("muster node resume node3; muster vm wait web")?;
    shell.run(
        "guest '(while :; do dd if=/dev/urandom of=/tmp/noise bs=4k count=8 conv=notrunc; done) >/dev/null 2>&1 &'",
    )?;
    begin_slow_move(&shell, "node3")?;
    MAJORITY.into_iter().try_for_each(|place| cluster.nodes[place].signal(Signal::Stop))?;
    // On a busy host, the copy ends only when it accepts its longest pause, which takes minutes at this rate.
    wait_until(LIMIT, "both hosts wait", || shell.run("ls node2/vms/*/halted && test -s node3/vms/*/network.legacy"))?;
    Ok((cluster, shell))
}

fn let_decide(cluster: &mut Cluster) -> Result<()> {
    MAJORITY.into_iter().try_for_each(|place| cluster.nodes[place].signal(Signal::Continue))?;
    wait_until(PATIENCE, "one hypervisor is left", || {
        (cluster.nodes.iter().flat_map(Node::hypervisors).count() == 1).then_some(()).context("there are two")
    })
}

/// Emulated QEMU 7.2 loses writes between the passes of a copy, unless the memory has an odd size.
#[test]
#[ignore = "part of the vms suite, needs root"]
fn both_memories_are_equal_and_wait_for_the_decision() -> Result<()> {
    scenario("move-memory", |folder, witness| {
        let (mut cluster, _) = halt_between_hosts(folder, witness)?;
        let [source, target] = [memory(&cluster.nodes[1])?, memory(&cluster.nodes[2])?];
        let differing = source.chunks(4_096).zip(target.chunks(4_096)).filter(|(one, other)| one != other).count();
        ensure!(differing == 0 && source.len() == target.len(), "{differing} pages differ");
        // The source gives up after 10 s, but only the cluster may let a guest run.
        holds_for(Duration::from_secs(12), || {
            ensure!(memory(&cluster.nodes[1])? == source && memory(&cluster.nodes[2])? == target, "a guest has run");
            Ok(())
        })?;
        let_decide(&mut cluster)?;
        ensure_undisturbed(&cluster, witness)
    })
}

#[test]
#[ignore = "part of the vms suite, needs root"]
fn the_next_daemon_of_the_source_waits_for_the_decision_too() -> Result<()> {
    scenario("move-adopted", |folder, witness| {
        let (mut cluster, shell) = halt_between_hosts(folder, witness)?;
        let halted = memory(&cluster.nodes[1])?;
        cluster.nodes[1].kill()?;
        cluster.nodes[1].start(&Start::Up)?;
        cluster.nodes[1].wait_logged("adopted=true", PATIENCE)?;
        holds_for(Duration::from_secs(5), || {
            (memory(&cluster.nodes[1])? == halted).then_some(()).context("it has run")
        })?;
        let_decide(&mut cluster)?;
        shell.soon_says("guest 'test -s /tmp/noise' && field '[.epoch, .incarnation] | join(\" \")'", "1 1")
    })
}

/// The 128 MiB of the node's only guest.
fn memory(node: &Node) -> Result<Vec<u8>> {
    let (_, pid) = node.hypervisors().pop().context("it has no hypervisor")?;
    let range = |line: &str| {
        let (start, end) = line.split(' ').next()?.split_once('-')?;
        let start = u64::from_str_radix(start, 16).ok()?;
        let bytes = u64::from_str_radix(end, 16).ok()? - start;
        (line.contains(" rw-p ") && (128 << 20..129 << 20).contains(&bytes)).then_some((start, bytes))
    };
    let (start, bytes) =
        std::fs::read_to_string(format!("/proc/{pid}/maps"))?.lines().find_map(range).context("no memory")?;
    let mut memory = vec![0; bytes as usize];
    File::open(format!("/proc/{pid}/mem"))?.read_exact_at(&mut memory, start)?;
    Ok(memory)
}
