//! Who is where: the members, their replicas, and when they were heard of.

use std::collections::{BTreeMap, BTreeSet};

use base::limits::NODE_UNREACHABLE_AFTER;
use base::{GroupId, Incarnation, Mesh, Millis, Mono, NodeId, ReplicaId};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use metadata::{Metadata, NodeRecord};
use wire::{Member, Members, Membership, NewsCursor, RaftTiming};

use super::cut_off::CutOff;
use super::neighbours::{GRACE, Neighbours};
use super::witnesses::{Verdict, Witnesses, is_overdue};
use crate::Effect;
use crate::limits::{DISK_SPACE_TRUSTED_AFTER, MEMBERS_TOLD_AFTER};

/// Between two looks at who is heard of.
pub(super) const LOOK_INTERVAL: Millis = Millis(250);

/// What this node knows of one other.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Peer {
    pub heard: Option<Mono>,
    /// Since when this process of it is heard of without a gap of [`NODE_UNREACHABLE_AFTER`].
    pub heard_since: Option<Mono>,
    /// When its gossip counted last as an answer to leaders at rest.
    pub answered: Option<Mono>,
    pub incarnation: Incarnation,
    /// What it said of its disk.
    pub space: Space,
    /// The process that said so: a new one begins anew.
    pub space_of: Incarnation,
    /// What it said last of how fast its groups beat and elect.
    pub timing: Option<RaftTiming>,
    /// The index of `__meta` at which it lacks members, and since when it has been stuck there without being told.
    pub stuck: Option<(u64, Mono)>,
    /// How far this node has read its news.
    pub cursor: NewsCursor,
}

/// What is known of the space on a peer's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Space {
    /// Nothing, as of a node that runs an older version.
    #[default]
    Unknown,
    Full,
    /// Said over and over, and nothing else in between.
    Since {
        first: Mono,
        last: Mono,
    },
}

/// The other nodes.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    me: Option<NodeId>,
    known: BTreeMap<NodeId, Peer>,
    /// `None` while this node gossips with all others.
    neighbours: Option<Neighbours>,
    witnesses: Witnesses,
    /// When any node was heard last.
    last_contact: Option<Mono>,
    /// The nodes that have said last that they cannot write.
    full: BTreeSet<NodeId>,
    /// Where replicas of `__meta` live, by this node's table, the join, or what another member said.
    meta_nodes: BTreeMap<ReplicaId, NodeId>,
    /// The members as another node's table has them, if that was ahead of this node's.
    ahead: Option<(u64, Vec<Member>)>,
    /// What the driver was told last, by this node's table or another's.
    told: OrdMap<NodeId, NodeRecord>,
    told_ahead: u64,
    /// Members that the driver was told are not heard of, and when that was last looked at.
    unreachable: BTreeSet<NodeId>,
    looked: Option<Mono>,
    /// The same, with those that this process has not heard yet.
    absent: Vec<NodeId>,
    /// Index of `__meta` at which the table was first seen with the members that it has.
    members_since: u64,
    cut_off: CutOff,
}

impl Peers {
    pub fn of(me: NodeId) -> Peers {
        Peers { me: Some(me), ..Peers::default() }
    }

    /// What a joining node was told about the members.
    pub fn introduce(&mut self, members: &[Member], meta_replicas: &[ReplicaId]) {
        for (member, replica) in members.iter().zip(meta_replicas) {
            self.meta_nodes.insert(*replica, member.node);
            self.known.entry(member.node).or_default();
        }
    }

    /// What another node knows of the members, if it is ahead of this node and of what was heard so far.
    /// Whether that is so.
    pub fn on_members(&mut self, applied: u64, members: Members) -> bool {
        let newest = self.ahead.as_ref().map_or(applied, |(index, _)| applied.max(*index));
        let news = members.meta_applied > newest;
        if news {
            self.introduce(&members.members, &members.meta_replicas);
            self.ahead = Some((members.meta_applied, members.members));
        }
        news
    }

    /// What to tell a node that has applied `__meta` up to an index: nothing if it knows the members. In a large cluster the
    /// table is long and many nodes are a little behind, so only those are told that get no further.
    pub fn members_for(&mut self, node: NodeId, applied: u64, metadata: &Metadata, now: Mono) -> Option<Members> {
        if applied >= self.members_since {
            return None;
        }
        if Mesh::of(self.known.len()) == Mesh::Sparse {
            let stuck = &mut self.known.get_mut(&node)?.stuck;
            stuck.take_if(|(index, _)| *index != applied);
            let (_, since) = stuck.get_or_insert((applied, now));
            if now.since(*since) < MEMBERS_TOLD_AFTER {
                return None;
            }
            *since = now;
        }
        let nodes = || metadata.nodes.values();
        Some(Members {
            meta_applied: metadata.applied,
            members: nodes().map(|node| node.member.clone()).collect(),
            meta_replicas: nodes().map(|node| node.meta_replica).collect(),
        })
    }

    /// Whom the driver is to talk to and whom to refuse, if that has changed.
    pub fn take_roster(
        &mut self,
        me: NodeId,
        metadata: &Metadata,
        meta: Option<&Membership>,
        now: Mono,
    ) -> Option<Effect> {
        let mut cut_off = std::mem::take(&mut self.cut_off);
        let is_up = |node| node == me || self.reachable(node, now);
        if meta.is_some_and(|meta| cut_off.update(metadata, meta, is_up, now)) {
            (self.told, self.told_ahead) = Default::default();
        }
        self.cut_off = cut_off;
        let all = self.take_changed(me, metadata)?.into_iter();
        let (cut, members): (Vec<_>, _) = all.partition(|it| it.node != me && self.cut_off.nodes.contains(&it.node));
        let departed = metadata.departed.values().map(|it| (it.node, it.endpoint));
        Some(Effect::Members {
            members,
            departed: departed.chain(cut.iter().map(|it| (it.node, it.address.endpoint))).collect(),
        })
    }

    /// The members, if they are others than those told last. A joiner's first table may be older than what it was told when
    /// it was admitted: only one that has this node itself says who the members are.
    fn take_changed(&mut self, me: NodeId, metadata: &Metadata) -> Option<Vec<Member>> {
        self.ahead.take_if(|(index, _)| *index <= metadata.applied);
        if let Some((index, members)) = &self.ahead {
            let new = *index != self.told_ahead && members.iter().any(|member| member.node == me);
            self.told_ahead = if new { *index } else { self.told_ahead };
            return new.then(|| members.clone());
        }
        let was_ahead = std::mem::take(&mut self.told_ahead) > 0;
        if !metadata.nodes.contains_key(&me) {
            return None;
        }
        let told = same(&self.told, &metadata.nodes) && !was_ahead;
        // Also where they are equal: copies are compared at once.
        self.told.clone_from(&metadata.nodes);
        (!told).then(|| metadata.nodes.values().map(|node| node.member.clone()).collect())
    }

    /// Which other members are not heard of, if these are others than before; looked at a few times per second. Who was
    /// never heard has as much time from the start of this process as anybody else.
    pub fn take_unreachable(
        &mut self,
        is_other_member: impl Fn(NodeId) -> bool,
        started: Mono,
        now: Mono,
    ) -> Option<BTreeSet<NodeId>> {
        if self.looked.is_some_and(|at| now.since(at) < LOOK_INTERVAL) {
            return None;
        }
        self.looked = Some(now);
        self.witnesses.drop_silent(now);
        self.absent = self.suspects().into_iter().filter(|node| !self.reachable(*node, now)).collect();
        self.absent.retain(|node| is_other_member(*node));
        let silence = |node| self.silence(node, now).unwrap_or(self.overdue(started, now));
        let unreachable: BTreeSet<NodeId> =
            self.absent.iter().copied().filter(|node| silence(*node) >= NODE_UNREACHABLE_AFTER).collect();
        (unreachable != self.unreachable).then(|| {
            self.unreachable.clone_from(&unreachable);
            unreachable
        })
    }

    /// Nodes among which are all that are not heard of. One may be named twice.
    pub fn suspects(&self) -> Vec<NodeId> {
        let is_in_touch = self.last_contact.zip(self.looked).is_some_and(|(at, looked)| !is_overdue(at, looked));
        match (&self.neighbours, self.witnesses.suspects()) {
            (Some(neighbours), Some(others)) if is_in_touch && !neighbours.is_voter => {
                neighbours.all().chain(others).collect()
            }
            _ => self.nodes().collect(),
        }
    }

    /// The members that were not heard of at the last look, as a voter tells them to others.
    pub fn testimony(&self, now: Mono) -> Option<Vec<(NodeId, Option<Millis>)>> {
        let absent = self.absent.iter().filter(|node| !self.reachable(**node, now));
        self.looked.map(|_| absent.map(|node| (*node, self.silence(*node, now))).collect())
    }

    /// A node has said whom it does not hear, or that it is no voter.
    pub fn on_testimony(&mut self, from: NodeId, silent: Option<Vec<(NodeId, Option<Millis>)>>, now: Mono) {
        if self.neighbours.as_ref().is_some_and(|neighbours| !neighbours.is_voter) {
            self.witnesses.hear(from, silent, now);
        }
    }

    /// Whether this node goes by what that one says of others.
    pub fn is_witness(&self, node: NodeId) -> bool {
        self.witnesses.contains(node)
    }

    pub fn neighbours(&self) -> Option<&Neighbours> {
        self.neighbours.as_ref()
    }

    /// From now on this node gossips with these, or with all. A node that it has to hear by itself starts with the silence
    /// that it had, so that the change raises no alarm.
    pub fn set_neighbours(&mut self, neighbours: Option<Neighbours>, now: Mono) {
        if neighbours == self.neighbours {
            return;
        }
        let watches_all = neighbours.as_ref().is_none_or(|it| it.is_voter);
        let watched: Vec<NodeId> = match &neighbours {
            Some(neighbours) if !watches_all => neighbours.all().collect(),
            _ => self.nodes().collect(),
        };
        let is_new = |node: &NodeId| neighbours.is_none() || !self.watches(*node);
        let silences = watched.into_iter().filter(is_new).filter_map(|node| Some((node, self.silence(node, now)?)));
        for (node, silence) in silences.filter(|(_, silence)| *silence < NODE_UNREACHABLE_AFTER).collect::<Vec<_>>() {
            if let Some(peer) = self.known.get_mut(&node).filter(|_| Some(node) != self.me) {
                peer.heard = peer.heard.max(Some(now.minus(silence)));
            }
        }
        if watches_all {
            self.witnesses = Witnesses::default();
        }
        self.neighbours = neighbours;
    }

    /// Whether this node expects to hear that one by itself.
    pub fn watches(&self, node: NodeId) -> bool {
        self.neighbours.as_ref().is_none_or(|neighbours| neighbours.is_voter || neighbours.contains(node))
    }

    pub fn heard(&mut self, node: NodeId, now: Mono) {
        let had_gap = self.direct_silence(node, now).is_none_or(|silence| silence >= NODE_UNREACHABLE_AFTER);
        let peer = self.known.entry(node).or_default();
        if had_gap {
            peer.heard_since = None;
        }
        peer.heard = Some(now);
        peer.heard_since.get_or_insert(now);
        self.last_contact = Some(now);
    }

    pub fn cursor(&mut self, node: NodeId) -> &mut NewsCursor {
        &mut self.known.entry(node).or_default().cursor
    }

    /// Whether what a node says counts as an answer to leaders at rest, which look for one each election timeout: often
    /// enough for that, and no oftener.
    pub fn answers(&mut self, node: NodeId, now: Mono, election_timeout: Millis) -> bool {
        // Where gossip is rare, leaving out every second round would leave too few.
        let pause = election_timeout.0 / if self.neighbours.is_some() { 5 } else { 3 };
        let answered = &mut self.known.entry(node).or_default().answered;
        let due = answered.is_none_or(|at| now.since(at).0 >= pause);
        if due {
            *answered = Some(now);
        }
        due
    }

    pub fn set_connected(&mut self, node: NodeId, incarnation: Option<Incarnation>) {
        let peer = self.known.entry(node).or_default();
        if incarnation.is_some_and(|new| new != peer.incarnation) {
            peer.heard_since = None;
        }
        peer.incarnation = incarnation.unwrap_or(peer.incarnation);
    }

    /// A node said whether its disk is full.
    pub fn disk_told(&mut self, node: NodeId, incarnation: Incarnation, full: Option<bool>, now: Mono) {
        let peer = self.known.entry(node).or_default();
        peer.space = match (full, peer.space) {
            (None, _) => Space::Unknown,
            (Some(true), _) => Space::Full,
            (Some(false), Space::Since { first, .. }) if peer.space_of == incarnation => {
                Space::Since { first, last: now }
            }
            (Some(false), _) => Space::Since { first: now, last: now },
        };
        peer.space_of = incarnation;
        if full == Some(true) {
            self.full.insert(node);
        } else {
            self.full.remove(&node);
        }
    }

    /// A node said how fast its groups beat and elect; whether that is news.
    pub fn on_raft_timing(&mut self, node: NodeId, timing: RaftTiming) -> bool {
        self.known.entry(node).or_default().timing.replace(timing) != Some(timing)
    }

    /// Has said lately, and for [`DISK_SPACE_TRUSTED_AFTER`], that its disk has space.
    pub fn has_space(&self, node: NodeId, now: Mono) -> bool {
        match self.known.get(&node).map(|peer| peer.space) {
            Some(Space::Since { first, last }) => {
                now.since(first) >= DISK_SPACE_TRUSTED_AFTER && now.since(last) < NODE_UNREACHABLE_AFTER
            }
            _ => false,
        }
    }

    /// Those heard of lately that say that they cannot write.
    pub fn with_full_disks(&self, now: Mono) -> Vec<NodeId> {
        self.full.iter().copied().filter(|node| self.hears(*node, now)).collect()
    }

    /// Whether this node itself has heard that one lately.
    pub fn hears(&self, node: NodeId, now: Mono) -> bool {
        self.direct_silence(node, now).is_some_and(|silence| silence < NODE_UNREACHABLE_AFTER)
    }

    /// Heard of lately.
    pub fn reachable(&self, node: NodeId, now: Mono) -> bool {
        self.silence(node, now).is_some_and(|silence| silence < NODE_UNREACHABLE_AFTER)
    }

    /// For how long this process of the node has been heard of; `None`: it is not.
    pub fn heard_for(&self, node: NodeId, now: Mono) -> Option<Millis> {
        let since = self.known.get(&node)?.heard_since?;
        self.hears(node, now).then(|| now.since(since))
    }

    /// How long since the node was heard of; `None`: never. In a large cluster, the voters speak for nodes that this one does
    /// not watch. If no voter answers, their last word holds for as long as anybody else is heard.
    pub fn silence(&self, node: NodeId, now: Mono) -> Option<Millis> {
        let direct = self.direct_silence(node, now);
        if self.watches(node) || !self.known.contains_key(&node) || Some(node) == self.me {
            return direct;
        }
        let relayed = match self.witnesses.verdict(node) {
            Verdict::Heard => self.last_contact.map(|at| self.overdue(at, now)),
            Verdict::SilentSince(since) => since.map(|at| now.since(at)),
        };
        direct.into_iter().chain(relayed).min()
    }

    fn direct_silence(&self, node: NodeId, now: Mono) -> Option<Millis> {
        self.known.get(&node)?.heard.map(|heard| self.overdue(heard, now))
    }

    /// The time since `heard`, without the longer pauses that are normal in a large cluster.
    fn overdue(&self, heard: Mono, now: Mono) -> Millis {
        now.since(if self.neighbours.is_some() { heard.plus(GRACE) } else { heard })
    }

    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.known.keys().copied()
    }

    pub fn count(&self) -> usize {
        self.known.len()
    }

    /// The node with the next higher id, or the lowest.
    pub fn next_after(&self, node: NodeId) -> Option<NodeId> {
        let later = self.known.range(NodeId(node.0.saturating_add(1))..).map(|(node, _)| *node);
        later.chain(self.nodes()).find(|node| Some(*node) != self.me)
    }

    /// Follows the table of members, which was `before`.
    pub fn follow(&mut self, before: &OrdMap<NodeId, NodeRecord>, metadata: &Metadata) {
        if !same(before, &metadata.nodes) {
            self.members_since = metadata.applied;
            for change in before.diff(&metadata.nodes) {
                match change {
                    DiffItem::Add(node, record) | DiffItem::Update { new: (node, record), .. } => {
                        self.known.entry(*node).or_default();
                        self.meta_nodes.insert(record.meta_replica, *node);
                    }
                    DiffItem::Remove(gone, _) => {
                        self.known.remove(gone);
                        self.full.remove(gone);
                        self.meta_nodes.retain(|_, node| node != gone);
                    }
                }
            }
        }
    }

    /// The node that holds a replica of `__meta`.
    pub fn meta_node(&self, metadata: &Metadata, replica: ReplicaId) -> Option<NodeId> {
        let in_table = || metadata.nodes.values().find(|node| node.meta_replica == replica).map(|it| it.member.node);
        self.meta_nodes.get(&replica).copied().or_else(in_table)
    }
}

/// Whether two tables are equal; at once if one is a copy of the other.
fn same(one: &OrdMap<NodeId, NodeRecord>, other: &OrdMap<NodeId, NodeRecord>) -> bool {
    one.ptr_eq(other) || one == other
}

/// The replica of a group that a node holds.
pub(crate) fn replica_on(metadata: &Metadata, group: GroupId, node: NodeId) -> Option<ReplicaId> {
    if group == GroupId::META {
        return metadata.nodes.get(&node).map(|n| n.meta_replica);
    }
    let partition = metadata.partitions.get(&group)?;
    partition.replicas.iter().find(|r| r.node == node).map(|r| r.replica)
}

/// The node that holds a replica of a group.
pub(crate) fn node_of(metadata: &Metadata, peers: &Peers, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
    if group == GroupId::META {
        return peers.meta_node(metadata, replica);
    }
    let partition = metadata.partitions.get(&group)?;
    partition.replicas.iter().find(|r| r.replica == replica).map(|r| r.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_unreachable_once_they_are_silent_and_that_is_told_once() {
        let after = NODE_UNREACHABLE_AFTER.0;
        let mut peers = Peers::default();
        peers.follow(&OrdMap::new(), &table(10, &[1, 2, 3]));
        let told = |peers: &mut Peers, ms| peers.take_unreachable(|node| node != NodeId(1), at(0), at(ms));
        assert_eq!(told(&mut peers, 0), None, "this process has just started");
        peers.heard(NodeId(2), at(after - 500));
        assert_eq!(told(&mut peers, after), Some([NodeId(3)].into()), "it was never heard");
        assert_eq!(told(&mut peers, after + 300), None, "it was said");
        assert_eq!(told(&mut peers, 2 * after), Some([NodeId(2), NodeId(3)].into()));
        peers.heard(NodeId(3), at(2 * after + 10));
        assert_eq!(told(&mut peers, 2 * after + 20), None, "it is not looked at all the time");
        assert_eq!(told(&mut peers, 2 * after + 300), Some([NodeId(2)].into()));
    }

    fn member(node: u64) -> Member {
        Member { node: NodeId(node), ..Member::default() }
    }

    fn table(applied: u64, nodes: &[u64]) -> Metadata {
        let mut metadata = Metadata::bootstrap(base::ClusterId([1; 16]), member(0), base::Wall(0));
        let record = |node: &u64| NodeRecord {
            member: member(*node),
            meta_replica: ReplicaId(*node),
            joined: base::Wall(0),
            lifecycle: metadata::NodeLifecycle::Active,
            successor: None,
        };
        metadata.nodes = nodes.iter().map(|node| (NodeId(*node), record(node))).collect();
        metadata.applied = applied;
        metadata
    }

    fn told(peers: &mut Peers, metadata: &Metadata) -> Option<Vec<u64>> {
        let members = peers.take_changed(NodeId(1), metadata)?;
        Some(members.iter().map(|member| member.node.0).collect())
    }

    #[test]
    fn whoever_is_behind_learns_of_new_members_from_others_until_its_own_table_is_there() {
        let (mut ahead, mut behind) = (Peers::default(), Peers::default());
        let (old, new) = (table(10, &[1, 2]), table(20, &[1, 2, 3]));
        ahead.follow(&old.nodes, &new);
        behind.follow(&OrdMap::new(), &old);
        assert_eq!(told(&mut behind, &old), Some(vec![1, 2]));
        assert_eq!(told(&mut behind, &old), None, "said already");

        assert_eq!(ahead.members_for(NodeId(1), 20, &new, Mono(0)), None, "it knows");
        let news = ahead.members_for(NodeId(1), 19, &new, Mono(0)).expect("it may not know");
        assert!(behind.on_members(10, news.clone()));
        assert_eq!(told(&mut behind, &old), Some(vec![1, 2, 3]));
        assert_eq!(behind.meta_node(&old, ReplicaId(3)), Some(NodeId(3)));
        assert!(!behind.on_members(10, news), "heard before");
        assert_eq!(told(&mut behind, &old), None);
        assert!(!behind.on_members(10, Members { meta_applied: 5, ..Members::default() }), "older than its own table");

        // Its table has caught up, and says something else since.
        assert_eq!(told(&mut behind, &table(30, &[1, 3])), Some(vec![1, 3]));
        assert_eq!(told(&mut behind, &table(31, &[1, 3])), None);
    }

    #[test]
    fn a_table_without_this_node_itself_says_nothing_of_the_members() {
        let mut peers = Peers::default();
        assert_eq!(told(&mut peers, &table(5, &[2])), None);
        let members = vec![member(2), member(3)];
        let news = Members { meta_applied: 9, members, meta_replicas: vec![ReplicaId(2), ReplicaId(3)] };
        peers.on_members(5, news);
        assert_eq!(told(&mut peers, &table(5, &[2])), None);
    }

    #[test]
    fn a_node_is_heard_of_since_its_last_silence_or_start() {
        let (node, mut peers) = (NodeId(1), Peers::default());
        peers.set_connected(node, Some(Incarnation(1)));
        for tenth in 0..30 {
            peers.heard(node, at(tenth * 100));
        }
        assert_eq!(peers.heard_for(node, at(2_900)), Some(Millis(2_900)));
        assert_eq!(peers.heard_for(node, at(2_900).plus(NODE_UNREACHABLE_AFTER)), None, "it is silent");
        let back = at(2_900).plus(NODE_UNREACHABLE_AFTER);
        peers.heard(node, back);
        assert_eq!(peers.heard_for(node, back.plus(Millis(100))), Some(Millis(100)));
        peers.set_connected(node, Some(Incarnation(2)));
        peers.heard(node, back.plus(Millis(200)));
        assert_eq!(peers.heard_for(node, back.plus(Millis(200))), Some(Millis(0)), "another process");
    }

    #[test]
    fn what_a_node_says_of_its_pace_is_news_once_and_again_when_it_changes_or_the_node_came_anew() {
        let (mut peers, before) = (Peers::default(), table(10, &[1, 2]));
        let timing = |ms: u64| RaftTiming { heartbeat_interval: Millis(ms), election_timeout: Millis(1_000) };
        let news = [150, 150, 200, 200, 150].map(|ms| peers.on_raft_timing(NodeId(2), timing(ms)));
        assert_eq!(news, [true, false, true, false, true]);
        assert!(peers.on_raft_timing(NodeId(3), timing(150)), "of another node");
        peers.follow(&before.nodes, &table(11, &[1]));
        assert!(peers.on_raft_timing(NodeId(2), timing(150)), "it was no member meanwhile");
    }

    #[test]
    fn a_disk_has_space_once_its_node_has_said_so_for_a_while_and_as_long_as_it_does() {
        let (node, mut peers) = (NodeId(1), Peers::default());
        // Says it every 100 ms in `times`.
        let tell = |peers: &mut Peers, incarnation: u64, full: Option<bool>, times: std::ops::Range<u64>| {
            for at in times.map(|tenth| Mono(0).plus(Millis(tenth * 100))) {
                peers.disk_told(node, Incarnation(incarnation), full, at);
            }
        };
        let has = |peers: &Peers, tenth: u64| peers.has_space(node, Mono(0).plus(Millis(tenth * 100)));
        let trusted = DISK_SPACE_TRUSTED_AFTER.0 / 100;

        peers.heard(node, Mono(0));
        assert!(!has(&peers, trusted), "it never said anything of its disk");
        tell(&mut peers, 1, None, 0..trusted + 1);
        assert!(!has(&peers, trusted), "it runs a version that does not say");
        tell(&mut peers, 1, Some(false), 0..trusted);
        assert!(!has(&peers, trusted - 1));
        assert!(has(&peers, trusted));
        assert!(!has(&peers, trusted * 2), "it fell silent on that");

        // On the brink: full for a moment, or a new process that may not have noticed yet.
        tell(&mut peers, 1, Some(true), trusted..trusted + 1);
        assert!(!has(&peers, trusted));
        tell(&mut peers, 1, Some(false), trusted..trusted * 2);
        assert!(!has(&peers, trusted * 2 - 1));
        assert!(has(&peers, trusted * 2));
        tell(&mut peers, 2, Some(false), trusted * 2..trusted * 3);
        assert!(!has(&peers, trusted * 3 - 1));
        assert!(has(&peers, trusted * 3));
    }

    fn at(ms: u64) -> Mono {
        Mono(0).plus(Millis(ms))
    }

    /// Node 20 of twenty. It shares partitions with node 10, and nodes 1 and 2 vote.
    fn learner() -> Peers {
        let mut peers = Peers::of(NodeId(20));
        peers.follow(&OrdMap::new(), &table(10, &Vec::from_iter(1..=20)));
        peers.set_neighbours(Some(neighbours(&[10])), at(0));
        peers
    }

    fn neighbours(partners: &[u64]) -> Neighbours {
        let partners = partners.iter().copied().map(NodeId).collect();
        Neighbours { partners, voters: [1, 2].map(NodeId).into(), is_voter: false }
    }

    fn testify(peers: &mut Peers, voter: u64, silent: &[u64], ms: u64) {
        peers.heard(NodeId(voter), at(ms));
        let silent = silent.iter().map(|node| (NodeId(*node), Some(NODE_UNREACHABLE_AFTER))).collect();
        peers.on_testimony(NodeId(voter), Some(silent), at(ms));
    }

    fn unreachable(peers: &mut Peers, ms: u64) -> Vec<u64> {
        peers.take_unreachable(|node| node != NodeId(20), at(0), at(ms));
        peers.unreachable.iter().map(|node| node.0).collect()
    }

    #[test]
    fn a_distant_node_is_reachable_while_any_voter_hears_it_and_a_partner_only_while_this_node_does() {
        let mut peers = learner();
        testify(&mut peers, 1, &[5, 6], 5_000);
        testify(&mut peers, 2, &[6], 5_000);
        assert_eq!(unreachable(&mut peers, 5_000), [6, 10]);
        peers.heard(NodeId(6), at(5_100));
        peers.heard(NodeId(10), at(5_100));
        assert_eq!(unreachable(&mut peers, 5_300), [0; 0], "direct contact counts for more");
    }

    #[test]
    fn the_last_word_of_the_voters_holds_while_anybody_is_heard() {
        let mut peers = learner();
        testify(&mut peers, 2, &[], 4_000);
        testify(&mut peers, 1, &[5], 5_000);
        peers.heard(NodeId(10), at(20_000));
        assert_eq!(unreachable(&mut peers, 20_000), [1, 2, 5]);
        assert_eq!(unreachable(&mut peers, 30_000), Vec::from_iter(1..20), "this node is the one that is cut off");
    }

    #[test]
    fn a_change_of_neighbours_makes_nobody_unreachable() {
        let as_voter = Neighbours { is_voter: true, ..neighbours(&[10]) };
        for changed in [Some(neighbours(&[10, 11])), Some(as_voter), None] {
            let mut peers = learner();
            [1, 2, 10].into_iter().for_each(|node| testify(&mut peers, node, &[5], 5_000));
            peers.set_neighbours(changed, at(5_800));
            assert_eq!(unreachable(&mut peers, 7_000), [5]);
            assert!(unreachable(&mut peers, 9_000).contains(&11), "now it has to be heard");
        }
    }

    #[test]
    fn in_a_large_cluster_only_a_node_that_is_stuck_is_told_the_members() {
        let mut peers = learner();
        let tables = table(10, &[1]);
        let told = [(3, 0), (4, 1_900), (4, 3_800), (4, 3_900), (4, 4_800), (4, 5_900)]
            .map(|(applied, ms)| peers.members_for(NodeId(3), applied, &tables, at(ms)).is_some());
        assert_eq!(told, [false, false, false, true, false, true]);
    }
}
