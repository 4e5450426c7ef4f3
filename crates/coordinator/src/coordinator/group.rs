//! A group as its coordinator sees it: who is in it, who is joining, who waits for what.

use std::collections::{BTreeMap, BTreeSet};

use base::{Millis, Mono};
use bytes::Bytes;

use super::turn::{Then, Turn};
use super::{MemberIds, Ticket};
use crate::limits::{GROUP_NEW_MEMBER_TIMEOUT, GROUP_WRITE_RETRY};
use crate::{Described, GroupError, GroupRecord, GroupState, Join, Joined, JoinedMember, MemberRecord, Protocol};

#[derive(Debug)]
pub(super) struct Group {
    pub phase: Phase,
    pub generation: i32,
    /// Of its members, or the last ones that it had.
    pub protocol_type: String,
    /// What the members of this generation agreed on.
    pub protocol: Option<String>,
    pub leader: Option<String>,
    pub members: BTreeMap<String, LiveMember>,
    /// Member ids given out for a second JoinGroup, and until when that one is awaited.
    pub expected: BTreeMap<String, Mono>,
    /// Members that have not asked for their assignment by then are removed.
    pub sync_by: Mono,
    pub since: i64,
    /// When the coordinator has noted to look at this group again.
    pub wake_at: Option<Mono>,
    /// Counted among the coordinator's bytes.
    pub bytes: usize,
}

#[derive(Debug)]
pub(super) enum Phase {
    Empty,
    /// Kafka's PreparingRebalance: waits for every member to join again.
    Joining(Joining),
    /// Kafka's CompletingRebalance: waits for the leader's assignment.
    Syncing,
    Stable,
}

#[derive(Debug)]
pub(super) struct Joining {
    pub ends: Mono,
    /// The group was empty, and waits for new members.
    pub initial: Option<Initial>,
}

#[derive(Debug)]
pub(super) struct Initial {
    /// However many join, it waits no longer than this.
    pub latest: Mono,
    /// Others have joined since it was last decided how long to wait.
    pub grew: bool,
}

#[derive(Debug)]
pub(super) struct LiveMember {
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout: Millis,
    pub rebalance_timeout: Millis,
    pub protocols: Vec<Protocol>,
    pub assignment: Bytes,
    /// The end of its session, if nothing is heard of it.
    pub expires: Mono,
    /// It has never been in a generation.
    pub new: bool,
    /// Its JoinGroup that waits for an answer.
    pub joining: Option<Ticket>,
    /// Its SyncGroup that waits for an answer.
    pub syncing: Option<Ticket>,
    /// It has asked for its assignment in this generation.
    pub synced: bool,
}

impl LiveMember {
    pub fn new(join: Join, now: Mono) -> LiveMember {
        LiveMember {
            instance: join.instance,
            client_id: join.client_id,
            client_host: join.client_host,
            session_timeout: millis(join.session_timeout_ms),
            rebalance_timeout: millis(join.rebalance_timeout_ms),
            protocols: join.protocols,
            assignment: Bytes::new(),
            expires: now.plus(GROUP_NEW_MEMBER_TIMEOUT),
            new: true,
            joining: None,
            syncing: None,
            synced: false,
        }
    }

    fn restored(record: &MemberRecord, protocol: &str, now: Mono) -> LiveMember {
        let session_timeout = millis(record.session_timeout_ms);
        LiveMember {
            instance: record.instance.clone(),
            client_id: record.client_id.clone(),
            client_host: record.client_host.clone(),
            session_timeout,
            rebalance_timeout: millis(record.rebalance_timeout_ms),
            protocols: vec![Protocol { name: protocol.to_owned(), metadata: record.metadata.clone() }],
            assignment: record.assignment.clone(),
            expires: now.plus(session_timeout),
            new: false,
            joining: None,
            syncing: None,
            synced: true,
        }
    }

    pub fn record(&self, protocol: Option<&str>) -> MemberRecord {
        MemberRecord {
            instance: self.instance.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            session_timeout_ms: i32::try_from(self.session_timeout.0).unwrap_or(i32::MAX),
            rebalance_timeout_ms: i32::try_from(self.rebalance_timeout.0).unwrap_or(i32::MAX),
            metadata: protocol.map(|protocol| metadata(&self.protocols, protocol)).unwrap_or_default(),
            assignment: self.assignment.clone(),
        }
    }

    /// Its session starts again.
    pub fn heard_of(&mut self, now: Mono) {
        self.expires = now.plus(self.session_timeout);
    }

    /// While it waits for an answer it sends no heartbeats. A new member is given up all the same: it does not know its id
    /// yet, so it would come back as another one.
    pub fn session_ends(&self) -> Option<Mono> {
        let waits = self.joining.is_some() || self.syncing.is_some();
        (self.new || !waits).then_some(self.expires)
    }

    pub fn size(&self) -> usize {
        let texts = self.client_id.len() + self.client_host.len() + self.instance.as_ref().map_or(0, String::len);
        MEMBER_SIZE + texts + protocols_size(&self.protocols) + self.assignment.len()
    }
}

/// What a member counts for besides its texts.
const MEMBER_SIZE: usize = 128;

pub(super) fn protocols_size(protocols: &[Protocol]) -> usize {
    protocols.iter().map(|protocol| protocol.name.len() + protocol.metadata.len() + 32).sum()
}

/// What a member with these protocols says of itself for one of them.
pub(super) fn metadata(protocols: &[Protocol], name: &str) -> Bytes {
    let protocol = protocols.iter().find(|protocol| protocol.name == name);
    protocol.map(|protocol| protocol.metadata.clone()).unwrap_or_default()
}

pub(super) fn millis(ms: i32) -> Millis {
    Millis(u64::try_from(ms).unwrap_or(0))
}

impl Group {
    /// As it was written. Sessions start in full.
    pub fn restored(record: Option<&GroupRecord>, now: Mono) -> Group {
        let record = record.cloned().unwrap_or_default();
        let protocol = record.protocol.as_deref().unwrap_or_default();
        let members =
            record.members.iter().map(|(id, member)| (id.clone(), LiveMember::restored(member, protocol, now)));
        let members: BTreeMap<_, _> = members.collect();
        let phase = if members.is_empty() {
            Phase::Empty
        } else if record.leader.is_some() {
            Phase::Stable
        } else {
            // It was moved here from the newer protocol: nobody has assigned anything yet.
            let longest =
                members.values().map(|member: &LiveMember| member.rebalance_timeout).max().unwrap_or_default();
            Phase::Joining(Joining { ends: now.plus(longest), initial: None })
        };
        Group {
            phase,
            generation: record.generation,
            protocol_type: record.protocol_type,
            protocol: record.protocol,
            leader: record.leader,
            members,
            expected: BTreeMap::new(),
            sync_by: now,
            since: record.since,
            wake_at: None,
            bytes: 0,
        }
    }

    /// The group with its members as they are now.
    pub fn record(&self) -> GroupRecord {
        let protocol = self.protocol.as_deref();
        GroupRecord {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            members: self.members.iter().map(|(id, member)| (id.clone(), member.record(protocol))).collect(),
            since: self.since,
        }
    }

    pub fn state(&self) -> GroupState {
        match self.phase {
            Phase::Empty => GroupState::Empty,
            Phase::Joining(_) => GroupState::PreparingRebalance,
            Phase::Syncing => GroupState::CompletingRebalance,
            Phase::Stable => GroupState::Stable,
        }
    }

    pub fn is_empty(&self) -> bool {
        matches!(self.phase, Phase::Empty)
    }

    pub fn is_stable(&self) -> bool {
        matches!(self.phase, Phase::Stable)
    }

    /// Everything about it is in the tables.
    pub fn is_idle(&self) -> bool {
        self.is_empty() && self.expected.is_empty()
    }

    /// As with Kafka, what members said and got is shown only of a stable group.
    pub fn described(&self) -> Described {
        let state = self.state();
        let mut record = self.record();
        if state != GroupState::Stable {
            record.protocol = None;
            for member in record.members.values_mut() {
                member.metadata = Bytes::new();
                member.assignment = Bytes::new();
            }
        }
        Described { state, record }
    }

    /// Whether such a join adds no member.
    pub fn knows(&self, join: &Join) -> bool {
        let instance = join.instance.as_deref().is_some_and(|instance| self.instance(instance).is_some());
        instance || self.members.contains_key(&join.member) || self.expected.contains_key(&join.member)
    }

    pub fn is_leader(&self, member: &str) -> bool {
        self.leader.as_deref() == Some(member)
    }

    /// The member that is this static instance.
    pub fn instance(&self, instance: &str) -> Option<&str> {
        let found = self.members.iter().find(|(_, member)| member.instance.as_deref() == Some(instance));
        found.map(|(id, _)| id.as_str())
    }

    /// Whether such a member is in the group, and no other one has taken its place.
    pub fn check_member(&self, member: &str, instance: Option<&str>) -> Result<(), GroupError> {
        if let Some(instance) = instance
            && self.instance(instance).ok_or(GroupError::UnknownMemberId)? != member
        {
            return Err(GroupError::FencedInstanceId);
        }
        if self.members.contains_key(member) { Ok(()) } else { Err(GroupError::UnknownMemberId) }
    }

    /// The longest that any member asks for.
    pub fn rebalance_timeout(&self) -> Millis {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    /// The protocols that all members support, `without` this one.
    fn common_protocols(&self, without: Option<&str>) -> Option<BTreeSet<&str>> {
        let others = self.members.iter().filter(|(id, _)| Some(id.as_str()) != without);
        let names = others.map(|(_, member)| member.protocols.iter().map(|protocol| protocol.name.as_str()).collect());
        names.reduce(|common: BTreeSet<&str>, names| common.intersection(&names).copied().collect())
    }

    /// Whether somebody with such protocols can be in one generation with the members, `except` this one.
    pub fn supports(&self, join: &Join, except: Option<&str>) -> bool {
        if join.protocol_type.is_empty() || join.protocols.is_empty() {
            return false;
        }
        match self.common_protocols(except) {
            None => true,
            Some(common) => {
                let supported = |protocol: &Protocol| common.contains(protocol.name.as_str());
                self.protocol_type == join.protocol_type && join.protocols.iter().any(supported)
            }
        }
    }

    /// Each member votes for the first in its own list that all support. Of two with as many votes, the first by name wins.
    pub fn elected_protocol(&self) -> Option<String> {
        let common = self.common_protocols(None)?;
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|protocol| protocol.name.as_str());
            if let Some(name) = names.find(|name| common.contains(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.into_iter().reduce(|most, next| if next.1 > most.1 { next } else { most });
        most.map(|(name, _)| name.to_owned())
    }

    /// What a member of this generation is told about it.
    pub fn joined(&self, member: &str) -> Joined {
        Joined {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone().unwrap_or_default(),
            leader: self.leader.clone().unwrap_or_default(),
            member: member.to_owned(),
            skip_assignment: false,
            members: if self.is_leader(member) { self.joined_members() } else { Vec::new() },
        }
    }

    pub fn joined_members(&self) -> Vec<JoinedMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.iter().map(|(id, member)| JoinedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            metadata: metadata(&member.protocols, protocol),
        });
        members.collect()
    }

    /// When something happens if nobody asks for anything.
    pub fn deadline(&self) -> Option<Mono> {
        let sessions = self.members.values().filter_map(LiveMember::session_ends);
        let phase = match &self.phase {
            Phase::Empty => None,
            Phase::Joining(joining) => Some(joining.ends),
            Phase::Syncing | Phase::Stable => {
                self.members.values().any(|member| !member.synced).then_some(self.sync_by)
            }
        };
        sessions.chain(self.expected.values().copied()).chain(phase).min()
    }

    /// What it takes in memory.
    pub fn size(&self) -> usize {
        let members = self.members.iter().map(|(id, member)| id.len() + member.size()).sum::<usize>();
        members + self.expected.keys().map(|id| id.len() + MEMBER_SIZE).sum::<usize>()
    }

    /// The record that was to be written is in the log and in the tables.
    pub fn written(&mut self, turn: &mut Turn<'_>, then: Then) {
        match then {
            Then::Assign => self.assigned(turn),
            Then::Empty { left } => {
                self.phase = Phase::Empty;
                if let Some(record) = turn.applied {
                    self.generation = record.generation;
                    self.since = record.since;
                }
                self.protocol = None;
                self.leader = None;
                if let Some((ticket, reply)) = left {
                    turn.answers.send(ticket, reply);
                }
            }
            Then::Replace(replacement) => self.replace(turn, *replacement),
        }
    }

    /// The log takes no more for now. The group is as if nothing had been tried.
    pub fn not_written(&mut self, turn: &mut Turn<'_>, then: Then) {
        let now = turn.now.mono;
        match then {
            // The others go on waiting: the leader joins again, is told the same generation, and sends its assignment.
            Then::Assign => {
                let leader = self.leader.as_ref().and_then(|leader| self.members.get_mut(leader));
                let Some(leader) = leader else { return };
                leader.synced = false;
                leader.heard_of(now);
                if let Some(ticket) = leader.syncing.take() {
                    turn.answers.refuse(ticket, GroupError::Busy);
                }
            }
            Then::Empty { left } => {
                self.phase = Phase::Joining(Joining { ends: now.plus(GROUP_WRITE_RETRY), initial: None });
                if let Some((ticket, _)) = left {
                    turn.answers.refuse(ticket, GroupError::Busy);
                }
            }
            Then::Replace(replacement) => turn.answers.refuse(replacement.ticket, GroupError::Busy),
        }
    }
}

impl MemberIds {
    /// As Kafka's: the client's name, and what makes it unique.
    pub fn next(&mut self, prefix: &str) -> String {
        self.given += 1;
        let (high, low) = (base::hash64(&[self.seed, self.given, 0]), base::hash64(&[self.seed, self.given, 1]));
        let (a, b, c, d) = (high >> 32, (high >> 16) & 0xffff, high & 0xffff, low >> 48);
        format!("{prefix}-{a:08x}-{b:04x}-{c:04x}-{d:04x}-{:012x}", low & 0xffff_ffff_ffff)
    }
}
