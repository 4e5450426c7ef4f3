//! [`NodeCore`]: its parts, how events come in, and how effects go out. This is the only file that knows all parts.

use std::collections::BTreeMap;

use base::limits::APPLY_BYTES_MAX;
use base::simulation::{Mark, Plant, mark, mark_if, planted};
use base::{ErrorCode, GroupId, NodeId, Now};
use metadata::{Metadata, NodeLifecycle};
use multiraft::{Outgoing, Role, RoleChange};
use wire::{Channel, PeerMessage, RaftMessageKind};

use crate::controllers::{Controllers, handover};
use crate::engines::{EngineId, Letter, Siblings};
use crate::errors::error;
use crate::node::LocalControllers;
use crate::node::beats::HeldBeats;
use crate::node::directory::{Peers, node_of};
use crate::node::disk_watch::{DiskWatch, FullDisks};
use crate::node::followers::Followers;
use crate::node::gossip::GossipSchedule;
use crate::node::leaders::Leaders;
use crate::node::news::NewsSchedule;
use crate::node::state_publisher::StatePublisher;
use crate::origin::Internal;
use crate::replicas::{Answer, Applied, News, Replicas, RoleNews};
use crate::requests::Requests;
use crate::view::{Action, View};
use crate::{CoreConfig, Effect, Event, Formation, Reply, Request, Target, VmHost};

/// Passes of Raft and journal in one flush. Each may cause more work (a persisted round commits entries, a commit makes
/// proposals); this is far above what one flush needs, and keeps a mistake from turning into a hang.
const PASSES_MAX: usize = 64;

/// How far this process has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Before the first flush.
    New,
    /// The journal is being read.
    Recovering,
    /// `__meta` is there; requests are carried out.
    Running,
    /// After [`Effect::Fatal`]: nothing is done any more.
    Stopped,
}

/// The rank by which effects are sorted. New state is published before any reply, because a client may read right after
/// its reply. The node ends last, when every reply is out.
fn order(effect: &Effect) -> u8 {
    match effect {
        Effect::Members { .. } | Effect::Metadata { .. } => 0,
        Effect::Publish { .. } | Effect::Unpublish { .. } | Effect::Leaders(_) | Effect::Unreachable(_) => 0,
        Effect::Reply { .. } => 2,
        Effect::Fatal(_) | Effect::Departed { .. } => 3,
        _ => 1,
    }
}

/// Whether such an event comes with every write. Anything that follows from it for the controllers shows in the replicas' news.
fn is_routine(event: &Event) -> bool {
    let replicates = |message: &PeerMessage| matches!(message, PeerMessage::Raft { message, .. } if matches!(message.kind, RaftMessageKind::Append | RaftMessageKind::AppendResponse));
    match event {
        Event::Disk { .. }
        | Event::Image { .. }
        | Event::Request { request: Request::Produce(_) | Request::Volume { .. } | Request::Mirror { .. }, .. } => true,
        Event::Peer { messages, .. } => messages.iter().all(replicates),
        _ => false,
    }
}

/// The deciding half of one engine: groups, tables, journal and controllers. Events go in, effects come out.
pub struct NodeCore {
    pub(crate) config: CoreConfig,
    pub(crate) stage: Stage,
    pub(crate) now: Now,
    pub(crate) replicas: Replicas,
    pub(crate) publisher: StatePublisher,
    /// The replicas on this node may have to be created, recovered or removed.
    pub(crate) partitions_due: bool,
    pub(crate) leaders: Leaders,
    pub(crate) peers: Peers,
    pub(crate) followers: Followers,
    pub(crate) gossip: GossipSchedule,
    pub(crate) beats: HeldBeats,
    pub(crate) news: NewsSchedule,
    pub(crate) requests: Requests,
    pub(crate) controllers: Controllers,
    pub(crate) local: LocalControllers,
    pub(crate) siblings: Siblings,
    /// Why VMs run here without KVM, or not at all.
    pub(crate) without_kvm: Option<String>,
    pub(crate) full_disks: FullDisks,
    pub(crate) disk_watch: DiskWatch,
    /// After handing over its leaderships in order to stop, this process does not campaign until this time.
    pub(crate) abstains_until: Option<base::Mono>,
    pub(crate) effects: Vec<Effect>,
    pub(crate) sends: BTreeMap<(NodeId, Channel), Vec<PeerMessage>>,
}

impl NodeCore {
    /// A core at rest; the first [`NodeCore::flush`] starts recovery.
    #[must_use]
    pub fn new(config: CoreConfig, now: Now) -> Self {
        let mut peers = Peers::of(config.me.node);
        if let Formation::Join(accepted) = &config.formation {
            peers.introduce(&accepted.members, &accepted.meta_replicas);
        }
        NodeCore {
            stage: Stage::New,
            now,
            replicas: Replicas::new(&config, now),
            publisher: StatePublisher::default(),
            partitions_due: false,
            leaders: Leaders::default(),
            peers,
            followers: Followers::default(),
            gossip: GossipSchedule::default(),
            beats: HeldBeats::default(),
            news: NewsSchedule::default(),
            requests: Requests::new(config.incarnation),
            controllers: Controllers::default(),
            local: LocalControllers::default(),
            siblings: Siblings::default(),
            without_kvm: None,
            full_disks: FullDisks::default(),
            disk_watch: DiskWatch::default(),
            abstains_until: None,
            effects: Vec::new(),
            sends: BTreeMap::new(),
            config,
        }
    }

    /// Takes one event. About [`base::limits::EVENTS_PER_FLUSH_MAX`] events at most may come before one flush.
    pub fn handle(&mut self, now: Now, event: Event) {
        self.now = self.replicas.clocks.read(now);
        if self.stage == Stage::Stopped {
            return self.refuse_when_stopped(event);
        }
        self.replicas.stirred |= !is_routine(&event);
        match event {
            Event::Tick => self.tick(),
            Event::Disk { op, result } => self.with_replicas(|replicas, now| replicas.disk_done(op, result, now.mono)),
            Event::Image { group, token, result } => {
                self.with_replicas(|replicas, now| replicas.on_image(group, token, result, now))
            }
            Event::DiskSpace { free_bytes } => self.replicas.journal.set_free_bytes(free_bytes),
            Event::Peer { from, messages } => self.on_messages(from, messages),
            Event::PeerUp { node, incarnation } => self.peer_up(node, incarnation),
            Event::PeerDown { node } => self.peer_down(node),
            Event::Request { id, deadline, target, request } => self.on_request(id, deadline, target, request),
            Event::Mail { from, mail } => self.on_mail(from, mail),
            Event::Expelled { by } => self.expelled(by),
            Event::Worked(worked) => self.with_replicas(|replicas, now| replicas.worked(worked, now)),
            Event::Waiting(arrivals) => self.replicas.stats.arrivals = Some(arrivals),
            Event::Outdated { by, active } => self.refused_as_outdated(by, active),
            Event::Superseded { by } => self.local.superseded.told(by, self.now.mono),
            Event::DuplicateProcess { by, other } => {
                self.run_local(|local, view| local.duplicate.reported(by, other, view))
            }
            Event::Vm(report) => self.local.vms.reported(report),
            Event::VmHost(host) => self.on_vm_host(host),
            Event::Answered { ticket, outcome } => self.driver_answered(ticket, outcome),
        }
    }

    /// Returns the effects of all events since the last flush.
    pub fn flush(&mut self, now: Now) -> Vec<Effect> {
        self.now = self.replicas.clocks.read(now);
        if self.stage == Stage::New {
            self.stage = Stage::Recovering;
            self.replicas.journal.start();
        }
        self.begin_read_round();
        self.replicas.raft.let_apply(APPLY_BYTES_MAX);
        for _ in 0..PASSES_MAX {
            let journal = self.pump_journal();
            let raft = self.pump_raft();
            if !(journal || raft) || self.stage == Stage::Stopped {
                break;
            }
        }
        // The next events of the outbox wait for the last ones to be written.
        let stirred = std::mem::take(&mut self.replicas.stirred) || !self.replicas.metadata.outbox.is_empty();
        if self.stage == Stage::Running {
            for answer in self.release_in_sync() {
                self.answer_paced(answer);
            }
            self.release_partition_reads();
            if stirred {
                self.after_changes();
            }
            self.release_throttled();
        }
        if std::mem::take(&mut self.gossip.at_once) {
            self.gossip_now();
        }
        self.effects.extend(self.replicas.take_updates().map(|(group, update)| Effect::Publish { group, update }));
        if stirred {
            self.publish();
        }
        self.collect_sends();
        self.take_effects()
    }

    /// Whether committed entries are left over from the last flush. The driver then flushes again without waiting.
    #[must_use]
    pub fn has_more(&self) -> bool {
        self.stage != Stage::Stopped && self.replicas.raft.is_behind()
    }

    /// Whether nothing is under way, and the next [`Event::Tick`] may come a whole [`base::limits::TICK`] after the last one.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.stage == Stage::Running && self.requests.is_empty() && self.replicas.raft.is_idle()
    }

    fn take_effects(&mut self) -> Vec<Effect> {
        let mut effects = std::mem::take(&mut self.effects);
        if self.stage == Stage::Stopped {
            // After the fatal effect only replies remain. Reads must fail, because new state is no longer published.
            let end = effects.iter().position(|effect| matches!(effect, Effect::Fatal(_))).unwrap_or(effects.len());
            let behind = effects.split_off(end.saturating_add(1).min(effects.len()));
            effects.extend(behind.into_iter().filter(|effect| matches!(effect, Effect::Reply { .. })));
            for effect in &mut effects {
                if let Effect::Reply { outcome, .. } = effect
                    && matches!(outcome, Ok(Reply::Done))
                {
                    *outcome = Err(error(ErrorCode::ShuttingDown, "this node is stopping"));
                }
            }
        }
        if !effects.is_sorted_by_key(order) {
            effects.sort_by_key(order);
        }
        effects
    }

    /// The state of the cluster, as far as this node has applied it.
    #[must_use]
    pub fn metadata(&self) -> &Metadata {
        &self.replicas.metadata
    }

    /// The clock on which a majority of the members agrees. Events still come with this machine's own.
    #[must_use]
    pub fn agreed_clock(&self) -> Option<base::ClockOffset> {
        self.replicas.clocks.agreed()
    }

    fn tick(&mut self) {
        self.with_replicas(|replicas, now| replicas.disk_tick(now.mono));
        self.compare_clocks();
        self.watch_disk();
        self.replicas.raft.tick(self.now);
        self.gossip();
        self.requests_tick();
        self.with_replicas(|replicas, now| replicas.pulls_tick(now.mono));
        self.local.session.tick(self.now.mono);
        self.run_local(|local, view| local.superseded.look(view));
        self.controllers.planner.due = true;
        self.siblings.keys_due = true;
    }

    /// Runs the controllers and the background work of the replicas: at each tick, and after all but routine events.
    fn after_changes(&mut self) {
        if std::mem::take(&mut self.partitions_due) {
            let me = self.me();
            let current = self.tables_are_current();
            self.with_replicas(|replicas, now| replicas.follow_table(me, current, now));
        }
        self.follow_leaders();
        self.run_local(|local, view| local.session.drive(view));
        self.control(|controllers, view| controllers.membership.drive(view));
        self.control(|controllers, view| controllers.balance.drive(view));
        self.control(|_, view| handover::of_troubled_volumes(view));
        self.control(|controllers, view| controllers.lag.drive(view));
        self.control(|controllers, view| controllers.planner.drive(view));
        self.control(|controllers, view| controllers.leases.drive(view));
        self.control(|controllers, view| controllers.key_erasure.drive(view));
        self.control(|controllers, view| controllers.vm_leases.drive(view));
        if self.is_first() {
            self.run_local(|local, view| local.vms.drive(view));
        }
        self.run_local(|local, view| local.damage.drive(view));
        self.control(|controllers, view| controllers.outbox.drive(view));
        self.replicas.drive(&self.peers, self.now);
        self.take_news();
        for (origin, outcome) in self.replicas.take_delayed(self.now) {
            self.answer(origin, outcome);
        }
        // Proposals made just now leave with this flush.
        for _ in 0..PASSES_MAX {
            if !(self.pump_raft() || self.pump_journal()) || self.stage == Stage::Stopped {
                return;
            }
        }
    }

    /// Runs a controller, and carries out its actions.
    pub(crate) fn control<A: IntoIterator<Item = Action>>(
        &mut self,
        look: impl FnOnce(&mut Controllers, &View<'_>) -> A,
    ) {
        let (view, controllers, _) = self.split();
        for action in look(controllers, &view) {
            self.carry_out(action);
        }
    }

    /// Runs one of the [`LocalControllers`], and carries out its actions.
    pub(crate) fn run_local<A: IntoIterator<Item = Action>>(
        &mut self,
        look: impl FnOnce(&mut LocalControllers, &View<'_>) -> A,
    ) {
        let (view, _, local) = self.split();
        for action in look(local, &view) {
            self.carry_out(action);
        }
    }

    pub(crate) fn split(&mut self) -> (View<'_>, &mut Controllers, &mut LocalControllers) {
        let view = View {
            config: &self.config,
            confirmed: self.replicas.clocks.confirmed(self.now),
            is_time_settled: self.replicas.clocks.is_settled(self.replicas.metadata.nodes.len()),
            now: self.now,
            metadata: &self.replicas.metadata,
            peers: &self.peers,
            leaders: &self.leaders,
            groups: &self.replicas.groups,
            raft: &self.replicas.raft,
            without_kvm: self.without_kvm.as_deref(),
        };
        (view, &mut self.controllers, &mut self.local)
    }

    pub(crate) fn carry_out(&mut self, action: Action) {
        match action {
            Action::Propose(command) => self.propose_command(None, None, command),
            Action::Ask(name, target, request) => self.ask(name, target, request),
            Action::TransferLeader { group, to } => self.replicas.raft.transfer_leader(group, to),
            Action::ChangeMembers { group, term, change, marks } => {
                if self.replicas.raft.propose_membership(group, term, &change).is_ok() {
                    marks.into_iter().for_each(mark);
                }
            }
            Action::Revive { group } => self.replicas.raft.revive(group, crate::limits::RECOVERY_TERMS_SKIPPED.into()),
            Action::Outlive { group, removed } => self.replicas.raft.outlive(group, removed),
            Action::Effect(effect) => self.effects.push(effect),
            Action::LookAtPartitions => self.partitions_due = true,
            Action::Fail(reason) => self.fatal(reason),
        }
    }

    /// Notes this node's hypervisors, and tells the cluster about a change that affects the placement of VMs.
    fn on_vm_host(&mut self, host: VmHost) {
        let VmHost { hypervisors, accelerator, processor, without_kvm } = host;
        self.without_kvm = without_kvm;
        let known = &mut self.config.me.capabilities;
        known.processor = Some(processor);
        if known.hypervisors != hypervisors || known.accelerator != accelerator {
            known.hypervisors = hypervisors;
            known.accelerator = accelerator;
            self.local.session.tell_node_again();
        }
    }

    /// Moves every leadership away, because this node stops or its disk is stuck.
    pub(crate) fn hand_over_leaderships(&mut self) {
        self.control(|_, view| handover::of_all(view));
    }

    // ---- News from the replicas ----

    /// Calls into the replicas, then handles the news that the call has produced.
    pub(crate) fn with_replicas<T>(&mut self, call: impl FnOnce(&mut Replicas, Now) -> T) -> T {
        let result = call(&mut self.replicas, self.now);
        self.take_news();
        result
    }

    fn take_news(&mut self) {
        if !self.replicas.has_news() {
            return;
        }
        let mut list = self.replicas.take_news();
        for news in list.drain(..) {
            self.replicas.stirred |= !news.is_routine();
            self.on_news(news);
        }
        self.replicas.reuse_news(list);
    }

    /// Handles all outputs of the journal and the archive. Returns whether there were any.
    fn pump_journal(&mut self) -> bool {
        let mut any = false;
        while self.replicas.next_from_journal(self.now) || self.replicas.next_from_archive(self.now) {
            any = true;
            self.take_news();
            if self.stage == Stage::Stopped || !self.take_steps() {
                return false;
            }
        }
        any
    }

    /// Carries out Raft's output. Returns whether there was any.
    fn pump_raft(&mut self) -> bool {
        if !self.replicas.flush_raft(self.now) {
            return false;
        }
        self.take_news();
        self.take_steps()
    }

    /// Carries out the queued steps of the replicas. Returns `false` if one of them has stopped the node.
    fn take_steps(&mut self) -> bool {
        while self.replicas.next_step(self.now) {
            self.take_news();
            if self.stage == Stage::Stopped {
                return false;
            }
        }
        true
    }

    fn on_news(&mut self, news: News) {
        match news {
            News::Effect(effect) => self.effects.push(effect),
            News::Answer(answer) => self.answer_paced(answer),
            News::Messages(messages) => {
                for message in messages {
                    self.send_raft(message);
                }
            }
            News::Tell(node, message) => self.send_or_throttle(node, Channel::Bulk, message),
            News::Role(role) => self.role_changed(&role),
            News::Members => self.controllers.planner.due = true,
            News::Applied(applied) => self.applied(applied),
            News::ReadPoint(read) => self.read_point(&read.context, read.index),
            News::Recovered(meta) if self.is_first() => self.form_meta(meta),
            News::Recovered(_) => self.recovered_partitions(),
            News::MetaReplaced { members_before } => {
                self.peers.follow(&members_before, &self.replicas.metadata);
                self.tables_changed(false);
            }
            News::MetaAdvanced => self.meta_advanced(),
            News::MetaRuns { replayed } => self.meta_runs(replayed),
            News::EndTransaction { coordinator, partition, marker } => self.tell_end(coordinator, partition, marker),
            News::AnswerIfLeader(group, origin, reply) => self.confirm_coordinator(group, origin, reply),
            News::CoordinatorCatchesUp(coordinator) => {
                let barrier = Internal::CoordinatorBarrier { coordinator, asked: self.now.mono };
                self.ask(barrier, Target::Leader(GroupId::META), Request::ReadPoint);
            }
            News::EntryWanted(group, request) => self.ask(Internal::EntryWanted, Target::Leader(group), *request),
            News::Damaged(group, replica) => self.local.damage.found(group, replica),
            News::Removed(group) => {
                self.forget_leader(group);
                self.followers.forget();
                self.drop_unconfirmed(group);
                self.effects.push(Effect::Unpublish { group });
                if !self.is_first() {
                    self.mail(EngineId::FIRST, Letter::Removed(group));
                }
            }
            News::Deleted(group) => self.leaders.delete(group),
            News::Forgotten => self.partitions_due = true,
            News::Fatal(reason) => self.fatal(reason),
        }
    }

    fn answer_paced(&mut self, answer: Answer) {
        let Some(answer) = self.pass_in_sync(answer) else { return };
        if let Some((origin, outcome)) = self.replicas.partitions.pacing.pass(answer, self.now.mono) {
            self.answer(origin, outcome);
        }
    }

    fn send_raft(&mut self, outgoing: Outgoing) {
        let Outgoing { group, message, beat } = outgoing;
        if beat && group == GroupId::META {
            self.gossip_with_heartbeat();
        }
        let to = node_of(&self.replicas.metadata, &self.peers, group, message.to);
        mark_if(Mark::MessageToUnknownNode, || to.is_none());
        if let Some(node) = to {
            self.replicas.count_sent(group, &message, beat, self.now.mono);
            if beat && self.can_hold_beat(group, &message) {
                return self.beats.hold(group, node, message);
            }
            let message = PeerMessage::Raft { group, message };
            // Heartbeats and votes never wait behind data.
            let channel = if message.is_urgent() { Channel::Control } else { Channel::Bulk };
            self.send_or_throttle(node, channel, message);
        }
    }

    pub(crate) fn send_or_throttle(&mut self, to: NodeId, channel: Channel, message: PeerMessage) {
        let (view, controllers, _) = self.split();
        if let Some(message) = controllers.throttle.pass(&view, to, message) {
            self.send(to, channel, message);
        }
    }

    fn release_throttled(&mut self) {
        let (view, controllers, _) = self.split();
        for (to, message) in controllers.throttle.release(&view) {
            self.send(to, Channel::Bulk, message);
        }
    }

    fn role_changed(&mut self, news: &RoleNews) {
        let RoleNews { change, replica, stepped_down } = news;
        let RoleChange { group, role, term, leader } = *change;
        self.followers.forget();
        if *stepped_down {
            self.stepped_down(group);
        }
        let leader = match role {
            Role::Leader => None, // The leader is announced once it is active.
            _ => node_of(&self.replicas.metadata, &self.peers, group, leader),
        };
        self.leaders.learn(group, term, leader);
        if planted(Plant::LeadBeforeNoop) && role == Role::Leader {
            self.activate(group, term);
        }
        if self.config.observe || group == GroupId::META {
            self.effects.push(Effect::Role { group, replica: *replica, role, term });
        }
    }

    /// Cleans up after this node has lost the leadership of a group.
    fn stepped_down(&mut self, group: GroupId) {
        if group == GroupId::META {
            self.controllers.reset_meta();
        }
        self.controllers.throttle.forget(group);
        if self.leaders.leader(group) == Some(self.me()) {
            self.leaders.unlearn(group, self.leaders.term(group));
        }
        self.with_replicas(|replicas, _| replicas.fail_unsynced(group));
    }

    /// Lets this node take proposals for a group that it has begun to lead.
    fn activate(&mut self, group: GroupId, term: u64) {
        self.replicas.activate(group, term, self.now);
        if group == GroupId::META {
            self.controllers.lead_meta(&self.replicas.metadata, self.now);
        }
        self.leaders.learn(group, term, Some(self.me()));
        // One round of gossip in this flush announces all groups that got a leader in it.
        self.gossip.at_once = true;
        self.news.is_urgent = true;
    }

    fn applied(&mut self, applied: Applied) {
        let Applied { group, entry, command, answers, begins_term } = applied;
        if group == GroupId::META {
            let keys_only = command.as_ref().is_none_or(|command| command.keys_only);
            self.tables_changed(keys_only);
        }
        if let Some(command) = command {
            self.peers.follow(&command.members_before, &self.replicas.metadata);
            if self.replicas.is_active(GroupId::META) {
                self.controllers.leases.applied(&command.result, &self.replicas.metadata, self.now.mono);
            }
        }
        let term = entry.term;
        if self.config.observe {
            self.effects.push(Effect::Applied { group, entry });
        }
        for answer in answers {
            self.answer_paced(answer);
        }
        if group == GroupId::META {
            self.meta_advanced();
        }
        if begins_term {
            self.activate(group, term);
        }
    }

    /// Begins to carry out requests, now that the replica of `__meta` runs.
    fn meta_runs(&mut self, replayed: bool) {
        if replayed && self.config.formation != Formation::Restart {
            mark(Mark::FormedBeforeItWasNoted);
            self.effects.push(Effect::Formed);
        }
        if self.stage == Stage::Recovering {
            self.stage = Stage::Running;
            self.tables_changed(false);
            self.effects.push(Effect::Recovered);
        }
    }

    fn tables_changed(&mut self, keys_only: bool) {
        self.publisher.changed(keys_only);
        self.partitions_due |= !keys_only;
        self.siblings.changed |= !keys_only;
    }

    fn publish(&mut self) {
        let changed = self.leaders.take_changed(&self.peers, self.now.mono);
        if !self.is_first() {
            return self.share_leaders(changed);
        }
        if !changed.is_empty() {
            self.effects.push(Effect::Leaders(changed));
        }
        if self.stage != Stage::Running {
            return;
        }
        self.share_tables();
        let is_other = |node| node != self.config.me.node && self.replicas.metadata.nodes.contains_key(&node);
        if let Some(unreachable) = self.peers.take_unreachable(is_other, self.replicas.stats.started, self.now.mono) {
            self.effects.push(Effect::Unreachable(unreachable));
        }
        let meta = self.replicas.groups.get(&GroupId::META).map(|group| &group.membership);
        self.effects.extend(self.peers.take_roster(self.config.me.node, &self.replicas.metadata, meta, self.now.mono));
        if let Some(at_once) = self.publisher.take() {
            self.effects.push(Effect::Metadata { at_once });
        }
    }

    fn collect_sends(&mut self) {
        while let Some(((to, channel), messages)) = self.sends.pop_first() {
            self.effects.push(Effect::Send { to, channel, messages });
        }
    }

    /// Sends a message with this flush. A message that is newer than the cluster version is dropped.
    pub(crate) fn send(&mut self, to: NodeId, channel: Channel, message: PeerMessage) {
        if to != self.config.me.node && message.since() <= self.replicas.metadata.cluster_version {
            self.sends.entry((to, channel)).or_default().push(message);
        }
    }

    /// Stops the node, and fails all pending requests so that no client hangs.
    pub(crate) fn fatal(&mut self, reason: String) {
        if self.stage != Stage::Stopped {
            self.stage = Stage::Stopped;
            self.replicas.stop();
            self.fail_all_requests(&reason);
            self.effects.push(Effect::Fatal(reason));
        }
    }

    /// A member says that the cluster has forgotten this node.
    fn expelled(&mut self, by: NodeId) {
        mark(Mark::NodeExpelled);
        let leaving = |record: &metadata::NodeRecord| record.lifecycle == NodeLifecycle::Leaving;
        if self.stage == Stage::Stopped {
            return;
        }
        // A later process of a node that has left is as unwanted as any other.
        let asked = self.local.session.is_open() && self.replicas.metadata.nodes.get(&self.me()).is_some_and(leaving);
        let reason = if asked {
            "this node has left the cluster".to_owned()
        } else {
            format!(
                "node {by} reports that this node was removed from the cluster, so its data is no longer needed. \
                 To use this machine again, delete the data directory and join with a new token"
            )
        };
        self.stage = Stage::Stopped;
        self.fail_all_requests(&reason);
        self.effects.push(Effect::Departed { asked, reason });
    }

    pub(crate) fn me(&self) -> NodeId {
        self.config.me.node
    }
}
