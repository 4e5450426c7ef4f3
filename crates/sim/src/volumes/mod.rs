//! The images of replicated volumes. They share the faults of their node's disk, and also stick, fill up, rot and go
//! back in time by themselves.

mod files;
mod retirements;

use std::collections::{BTreeMap, BTreeSet};

use base::{ClusterVersion, GroupId, SplitMix64};
use engine::Event;
use volume::image::{Done, Error, Op, Result};

use self::files::{Access, Image};
use crate::check::background::volumes::{CURRENT, EQUAL};
use crate::disk::DiskMood;
use crate::queue::{Ev, NodeIx};
use crate::schedule::End;
use crate::time::{Nanos, ms, us};
use crate::world::World;

/// An operation takes effect at its start or at its end. In the first case, it has its result.
type Pending = (Op, Option<Result<Done>>);

/// The images of one machine.
#[derive(Default)]
pub struct Images {
    all: BTreeMap<GroupId, Image>,
    /// By group and token.
    under_way: BTreeMap<(GroupId, u64), Pending>,
    stuck_until: Nanos,
    full_until: Nanos,
    /// The files of a group as they once were.
    old_copy: Option<(GroupId, Image)>,
    /// The groups whose files were replaced by a copy that lacks synced writes.
    outdated: BTreeSet<GroupId>,
}

impl Images {
    fn has_outdated_copy(&self, group: GroupId) -> bool {
        let copy = self.old_copy.as_ref().filter(|(of, _)| *of == group);
        copy.zip(self.all.get(&group)).is_some_and(|((_, copy), image)| image.synced_index() > copy.synced_index())
    }

    pub fn mend(&mut self) {
        self.stuck_until = 0;
        self.full_until = 0;
    }

    /// The operations under way stop halfway.
    pub fn lose_process(&mut self, loses_power: bool, random: &mut SplitMix64) {
        for ((group, _), (op, _)) in
            std::mem::take(&mut self.under_way).into_iter().filter(|(_, (_, result))| result.is_none())
        {
            let image = self.all.entry(group).or_default();
            drop(op.carry_out(&mut Access {
                image,
                mood: DiskMood::default(),
                free_bytes: u64::MAX,
                changes_left: random.below(4),
            }));
        }
        self.all.values_mut().filter(|_| loses_power).for_each(|image| image.lose_power(random));
    }
}

impl World {
    fn image_mood(&self, node: NodeIx) -> DiskMood {
        let shared = self.nodes[node].disk.mood;
        let images = &self.nodes[node].images;
        shared.worse(DiskMood { stuck_until: images.stuck_until, full: self.queue.now < images.full_until, ..shared })
    }

    fn carry_out_on_image(&mut self, node: NodeIx, group: GroupId, op: &Op) -> Result<Done> {
        if *op != Op::Remove && self.is_unmounted(node, group) {
            return Err(Error::Io("no such file".into()));
        }
        let (mood, free_bytes) = (self.image_mood(node), self.free_bytes(node));
        let image = self.nodes[node].images.all.entry(group).or_default();
        let synced = image.synced_index();
        let result = op.carry_out(&mut Access { image, mood, free_bytes, changes_left: u64::MAX });
        if matches!(result, Ok(Done::Ahead(_))) {
            self.check_opened(node, group, synced);
            // Its log has what the files lack.
            self.nodes[node].images.outdated.remove(&group);
        }
        result
    }

    /// Guests soon overwrite the blocks that an older copy lacks, so their reads would rarely show it.
    fn check_opened(&mut self, node: NodeIx, group: GroupId, synced: u64) {
        let first = self.nodes[node].core.as_ref().and_then(|core| core.raft_status(group)).map(|it| it.first_index);
        if let Some(first) = first.filter(|first| synced + 1 < *first) {
            self.fail(
                CURRENT,
                format!("n{node} opens group {group} as of index {synced}, and its log begins at {first}"),
            );
        }
    }

    pub fn begin_image_op(&mut self, node: NodeIx, group: GroupId, token: u64, op: Op) {
        if self.finale.began.is_none() {
            self.strike_image(node, group);
        }
        if op == Op::Remove {
            self.nodes[node].images.outdated.remove(&group);
            self.checks.logs.removed(node, group);
            self.checks.contact.removed(node, group);
        }
        let longest = self.image_mood(node).slow + if matches!(op, Op::Sync(_)) { ms(150) } else { ms(2) };
        let result = self.random.chance(500_000).then(|| self.carry_out_on_image(node, group, &op));
        if self.nodes[node].images.under_way.insert((group, token), (op, result)).is_some() {
            self.fail(
                "disk operations depend on completions",
                format!("n{node} uses token {token} of group {group} twice"),
            );
        }
        self.queue
            .after(self.random.between(us(20), longest), Ev::Image { node, boot: self.nodes[node].boot, group, token });
    }

    pub fn end_image_op(&mut self, node: NodeIx, boot: u64, group: GroupId, token: u64) {
        let stuck_until = self.image_mood(node).stuck_until;
        if stuck_until > self.queue.now {
            self.queue.at(stuck_until, Ev::Image { node, boot, group, token });
        } else if self.nodes[node].boot == boot
            && let Some((op, result)) = self.nodes[node].images.under_way.remove(&(group, token))
        {
            let result = result.unwrap_or_else(|| self.carry_out_on_image(node, group, &op));
            self.tell(node, Event::Image { group, token, result });
        }
    }

    /// These faults strike even in a run without others, in which no other group may have an election.
    fn strike_image(&mut self, node: NodeIx, group: GroupId) {
        let state = self.checks.commands.last();
        let is_in_use = state.is_some_and(|state| state.volumes.values().any(|it| it.group() == Some(group)));
        let may_rot = is_in_use && self.cfg.rots_images() && node == (self.cfg.seed / 2) as usize % self.cfg.nodes;
        // Checkpoints from before cluster version 6 do not tell an old image.
        let version = self.nodes[node].core.as_ref().map(|core| core.metadata().cluster_version);
        let may_go_back = may_rot && version >= Some(ClusterVersion::V6);
        let may_stop = self.forming.formed_at.is_some()
            && (self.nemesis.has(crate::Fault::Kill) || self.nemesis.has(crate::Fault::Crash));
        let images = &mut self.nodes[node].images;
        let until = self.queue.now + ms(self.random.between(500, 5_000));
        let fault = match self.random.below(4_000) {
            0 => {
                images.stuck_until = until;
                "stuck-image"
            }
            1 => {
                images.full_until = until;
                "full-image"
            }
            50..150 if may_go_back && images.old_copy.as_ref().is_none_or(|(of, _)| *of != group) => {
                let mut copy = images.all.entry(group).or_default().clone();
                copy.lose_power(&mut self.random);
                images.old_copy = Some((group, copy));
                return;
            }
            // Hardly any other fault would stop this very node while its copy is old enough.
            150..300 if may_go_back && may_stop && images.has_outdated_copy(group) => {
                let end = End { killed: true, back_in: until - self.queue.now, again: 0 };
                return self.crash_at_next_write(node, end);
            }
            ..50 if may_rot && images.all.entry(group).or_default().rot(&mut self.random).is_some() => "rotten-image",
            _ => return,
        };
        self.trace.node(self.queue.now, node, || format!("has a {fault}"));
        self.stats.fault(fault);
    }

    /// A stopped node may find an older copy of an image at its next start, if two other replicas vote, stay, and have machines.
    pub fn put_back_old_image(&mut self, node: NodeIx) {
        let Some((group, copy)) = self.nodes[node].images.old_copy.take() else { return };
        let exists = |id| self.nodes.iter().any(|it| it.id() == id && !it.retired);
        let record = self.checks.commands.last().and_then(|state| state.partitions.get(&group));
        let is_spare = record
            .is_some_and(|it| it.replicas.iter().filter(|it| it.voter && !it.retired && exists(it.node)).count() >= 3);
        let present = self.nodes[node].images.all.get_mut(&group).filter(|image| image.exists() && copy.exists());
        if let Some(image) = present.filter(|_| is_spare && self.finale.began.is_none()) {
            let is_outdated = std::mem::replace(image, copy).synced_index() > image.synced_index();
            self.nodes[node].images.outdated.extend(is_outdated.then_some(group));
            self.trace.node(self.queue.now, node, || format!("has an old image of group {group}"));
            self.stats.fault("old-image");
        }
    }

    /// Repairs must not hide what replicas have done to themselves.
    pub fn warned_of_blocks(&mut self, node: NodeIx, what: &str) {
        if what.contains("differs from") || !self.cfg.rots_images() {
            self.fail(EQUAL, format!("n{node}: {what}"));
        }
        *self
            .stats
            .background
            .entry(if what.contains("are lost") { "blocks lost" } else { "blocks repaired" })
            .or_default() += 1;
    }

    /// An image that differs from another one of its group, or that no replica has.
    pub fn unsettled_image(&self) -> Option<String> {
        let state = self.checks.commands.last()?;
        let mut first = BTreeMap::new();
        // A sole replica may have rotted.
        let has_loss = self.stats.background.contains_key("blocks lost");
        for node in self.nodes.iter().filter(|it| !it.retired) {
            for (group, image) in node.images.all.iter().filter(|(_, image)| image.exists()) {
                if !state.partitions.get(group).is_some_and(|it| it.replicas.iter().any(|it| it.node == node.id())) {
                    return Some(format!("n{} still has an image of group {group}", node.ix));
                }
                if !first.entry(group).or_insert(image).has_same_blocks(image) && !has_loss {
                    return Some(format!("the image of group {group} on n{} differs from another", node.ix));
                }
            }
        }
        None
    }
}

impl crate::SimConfig {
    /// In every second run, the images of one machine rot. In the others, any damage is a mistake.
    pub(crate) fn rots_images(&self) -> bool {
        self.seed.is_multiple_of(2)
    }
}
