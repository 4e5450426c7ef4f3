//! What the packages rely on. `make test WHAT=packages` tests the packages themselves.

use anyhow::ensure;
use testkit::{Cluster, Folder, Node, Shell, Start};

use crate::support::PATIENCE;

#[test]
fn turns_respect_the_majority_of_every_group() {
    Folder::scenario("turns", |folder| {
        let mut cluster = Cluster::start(folder, 5)?;
        let shell = Shell::new(folder, &cluster.nodes[0]);
        shell.soon_says("muster node list -o json | grep -c '\"voter\"'", "4")?;
        shell.run("muster topic create orders --partitions 1 --replication-factor 3")?;
        shell.run("muster topic reassign orders --partition 0 --to node3 --to node4 --to node5")?;
        shell.run("muster topic reassign muster.events --partition 0 --to node1 --to node2 --to node3")?;
        shell.soon_says(
            "muster replica list | awk '/^(orders|muster.events)/ { printf $2 }'; echo .",
            "node1node2node3node3node4node5.",
        )?;

        let winner = testkit::wait_until(PATIENCE, "a node gets the turn", || {
            let ask = |node: &Node| format!("muster --api {} node take-turn 2>>refused &", node.api);
            let granted = shell.run(&format!("{} wait", cluster.nodes.iter().map(ask).collect::<String>()))?;
            ensure!(!granted.is_empty(), "none has");
            Ok(granted)
        })?;
        ensure!(winner.lines().count() == 1, "{winner}");
        shell.says(&format!("muster node end-turn {}", &winner[.."nodeN".len()]), "no longer has the turn")?;

        // node5 does not come back.
        shell.soon_says("muster node take-turn node5", "can restart now")?;
        cluster.nodes[4].stop()?;
        shell.soon_says("muster node end-turn node2", "does not have the turn")?;
        shell.soon_says("! muster node take-turn node2", "node5 has the turn")?;
        shell.says("muster status", "muster node end-turn node5")?;
        shell.run("muster node end-turn node5")?;
        shell.soon_says(
            "! muster node take-turn node4",
            "orders/0 would have no majority, because node5 does not answer",
        )?;

        // A turn ends by itself when its node is back.
        shell.soon_says("muster node take-turn node2", "can restart now")?;
        cluster.nodes[1].stop()?;
        cluster.nodes[1].start(&Start::Up)?;
        cluster.nodes[4].start(&Start::Up)?;
        shell.soon_says("muster node take-turn node4", "can restart now")
    });
}

#[test]
fn commands_are_completed_and_have_man_pages() {
    Folder::scenario("completion", |folder| {
        let shell = Shell::new(folder, &Node::new("unused", folder.path())?);
        shell.run("muster completion bash >script; muster man pages")?;
        shell.says("muster completion zsh", "#compdef muster")?;
        shell.says("muster completion fish", "--command muster")?;
        shell.fails("muster completion csh", "possible values: bash")?;
        shell.says("grep -A2 EXAMPLES pages/muster-vm-create.1", "muster vm create")?;
        shell.fails("muster man script", "cannot write to script")?;
        shell.fails("muster service status", "this muster has no service")
    });
}
