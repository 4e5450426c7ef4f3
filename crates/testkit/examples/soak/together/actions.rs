//! What an operator does to the cluster, and what befalls it. Each action ends with all nodes running.

use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::Result;
use testkit::volumes::await_whole;
use testkit::{Cluster, Node, Shell, Signal, Start};

use super::{PATIENCE, point_at};

#[derive(Clone, Copy, Debug)]
enum Kind {
    KillDaemon,
    CutPower,
    Restart,
    Drain,
    Replace,
    MoveGuest,
    Grow,
    Snapshot,
    ChangeReplicas,
    ShutAllDown,
    CutAllPower,
}

const KINDS: [Kind; 11] = [
    Kind::KillDaemon,
    Kind::CutPower,
    Kind::Restart,
    Kind::Drain,
    Kind::Replace,
    Kind::MoveGuest,
    Kind::Grow,
    Kind::Snapshot,
    Kind::ChangeReplicas,
    Kind::ShutAllDown,
    Kind::CutAllPower,
];

#[derive(Debug)]
pub struct Action {
    kind: Kind,
    /// The place of its node in the cluster.
    place: usize,
    number: usize,
}

/// Each round of eleven actions has every kind once.
pub fn draw(seed: u64, number: usize) -> Action {
    let hash = |salt: (usize, usize)| {
        let mut hasher = DefaultHasher::new();
        (seed, salt).hash(&mut hasher);
        hasher.finish() as usize
    };
    let mut kinds = KINDS;
    kinds.sort_by_key(|kind| hash((number / KINDS.len(), *kind as usize)));
    Action { kind: kinds[number % KINDS.len()], place: hash((number, KINDS.len())) % 5, number }
}

impl Action {
    pub fn carry_out(&self, cluster: &mut Cluster, shell: &Shell) -> Result<()> {
        let Action { kind, place, number } = *self;
        let name = cluster.nodes[place].name.clone();
        // A backup's snapshot or a failover may be in the way for a while.
        let insist = |script: &str| shell.soon_says(script, "");
        match kind {
            Kind::KillDaemon => self.interrupt(cluster, shell, Node::kill)?,
            Kind::CutPower => self.interrupt(cluster, shell, Node::kill_machine)?,
            Kind::Restart => self.interrupt(cluster, shell, Node::stop)?,
            Kind::Drain => insist(&format!("muster node drain {name} --wait; muster node resume {name}"))?,
            Kind::Replace => self.replace(cluster, shell)?,
            Kind::MoveGuest => insist("muster vm move db --wait")?,
            Kind::Grow => insist(&format!("muster volume grow data --size {}M", 1_100 + 10 * number))?,
            Kind::Snapshot => {
                insist(&format!("muster volume snapshot data at-{number}"))?;
                insist(&format!("muster volume delete-snapshot data at-{number}"))?;
            }
            Kind::ChangeReplicas => {
                for replicas in [if place % 2 == 0 { 2 } else { 5 }, 3] {
                    insist(&format!("muster volume update data --replicas {replicas}"))?;
                    await_whole(cluster, "data")?;
                }
            }
            Kind::ShutAllDown => {
                cluster.nodes.iter_mut().try_for_each(|node| node.signal(Signal::Interrupt))?;
                cluster.nodes.iter_mut().try_for_each(|node| node.wait_for_end(PATIENCE).map(drop))?;
            }
            Kind::CutAllPower => cluster.nodes.iter_mut().try_for_each(Node::kill_machine)?,
        }
        cluster.nodes.iter_mut().filter(|node| node.pid().is_none()).try_for_each(|node| node.start(&Start::Up))?;
        cluster.wait_ready(PATIENCE)?;
        point_at(shell, cluster)?;
        await_whole(cluster, "data").map(drop)
    }

    /// The node stays away until the topics' loads have got on without it.
    fn interrupt(&self, cluster: &mut Cluster, shell: &Shell, end: fn(&mut Node) -> Result<()>) -> Result<()> {
        end(&mut cluster.nodes[self.place])?;
        point_at(shell, cluster)?;
        shell.run("count_confirmed > before")?;
        shell.soon_says("has_advanced orders && has_advanced mails && echo yes", "yes")
    }

    fn replace(&self, cluster: &mut Cluster, shell: &Shell) -> Result<()> {
        let lost = &mut cluster.nodes[self.place];
        let (name, folder) = (lost.name.clone(), lost.data_dir.with_file_name(""));
        lost.kill_machine()?;
        cluster.nodes[self.place] = Node::new(&format!("new{}", self.number), &folder)?;
        point_at(shell, cluster)?;
        let token = testkit::wait_until(PATIENCE, "there is a token", || cluster.token(1))?;
        cluster.nodes[self.place].start(&Start::Join(token))?;
        shell.soon_says(&format!("muster node remove {name} --wait"), "has left")?;
        // The schedule of a directory belongs to one node.
        shell.soon_says("schedule_backups", "")
    }
}
