//! Clients that do what clients do, and now and then something else, beside a log that is slow, full, or changes its leader.
//! `World` checks the invariants.

use std::fmt::Write;

use base::SplitMix64;

use super::random_consumers::RandomConsumer;
use super::*;
use crate::subscription::{NamedPartitions, encode_assignment};

const SHORT_SEEDS: u64 = 25;
const SEEDS: u64 = 100;
const STEPS: u64 = 600;
/// No client here waits for others for longer than its rebalance timeout, of 20 s at most, and for the log now and then.
const WAIT_MAX: Millis = Millis(30_000);

struct Client {
    join: Join,
    /// What it believes to be.
    member: Member,
    /// If it leads: who gets a share.
    assigns: Vec<String>,
    next: Next,
    waits: Option<Ticket>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Next {
    Join,
    Sync,
    /// It reads.
    Read,
}

impl Client {
    /// In some groups there are also members of the newer protocol.
    fn new(number: usize, random: &mut SplitMix64) -> Client {
        let mut name = String::from("client");
        write!(name, "{number}").expect("strings take everything");
        let group = format!("group {}", number % 4);
        let is_static = number % 4 < 2 && random.chance(400_000);
        let mut protocols = vec![protocol("range", &["orders"]), protocol("sticky", &["orders"])];
        if random.chance(500_000) {
            protocols.reverse();
        }
        let join = Join {
            group: group.clone(),
            instance: is_static.then(|| format!("{name}'s machine")),
            session_timeout_ms: i32::try_from(random.between(6_000, 12_000)).expect("small"),
            rebalance_timeout_ms: i32::try_from(random.between(1_000, 20_000)).expect("small"),
            protocols,
            needs_member_id: random.chance(500_000),
            can_skip_assignment: random.chance(700_000),
            ..consumer(&name)
        };
        let member = Member { group, generation: -1, member: String::new(), instance: join.instance.clone() };
        Client { join, member, assigns: Vec::new(), next: Next::Join, waits: None }
    }

    fn act(&mut self, world: &mut World, random: &mut SplitMix64) {
        if let Some(ticket) = self.waits {
            match world.answers.remove(&ticket) {
                Some(reply) => self.on_reply(reply),
                // It may lose patience, or its connection.
                None if random.chance(980_000) => return,
                None => {}
            }
        }
        if random.chance(20_000) {
            self.forget();
        }
        self.waits = Some(match self.next {
            Next::Join => world.join(Join { member: self.member.member.clone(), ..self.join.clone() }),
            Next::Sync => {
                let count = i32::try_from(self.assigns.len()).expect("few");
                let share = |(member, first): (&String, i32)| {
                    let partitions = (0..8).filter(|partition| partition % count == first).collect();
                    let assignment = encode_assignment(&NamedPartitions::from([("orders", partitions)]));
                    Assigned { member: member.clone(), assignment }
                };
                let assignments = self.assigns.iter().zip(0..).map(share).collect();
                let sync = Sync { member: self.member.clone(), assignments, ..Sync::default() };
                world.ask(GroupsRequest::Sync(sync))
            }
            Next::Read => self.read(world, random),
        });
    }

    fn read(&mut self, world: &mut World, random: &mut SplitMix64) -> Ticket {
        let Member { group, member, instance, .. } = self.member.clone();
        match random.below(100) {
            0..50 => world.ask(GroupsRequest::Heartbeat(self.member.clone())),
            50..85 => {
                world.ask_commit(&self.member.clone(), "orders", i64::try_from(random.below(1 << 40)).expect("small"))
            }
            85..90 => world.join(Join { member, ..self.join.clone() }),
            90..95 => {
                self.forget();
                world.ask(GroupsRequest::Leave { group, members: vec![Leaving { member, instance }] })
            }
            95..98 => world.ask(GroupsRequest::Delete { group }),
            _ => world.ask_commit(&Member { group, ..nobody() }, "bills", 1),
        }
    }

    /// It starts again.
    fn forget(&mut self) {
        self.member.member.clear();
        self.next = Next::Join;
    }

    fn on_reply(&mut self, reply: GroupsReply) {
        match reply {
            GroupsReply::Joined(joined) => {
                self.member.generation = joined.generation;
                self.member.member = joined.member;
                self.assigns = joined.members.into_iter().map(|member| member.member).collect();
                self.next = Next::Sync;
            }
            GroupsReply::Synced(_) => self.next = Next::Read,
            GroupsReply::Refused(GroupError::MemberIdRequired { member }) => self.member.member = member,
            GroupsReply::Refused(GroupError::UnknownMemberId | GroupError::FencedInstanceId) => self.forget(),
            GroupsReply::Refused(
                GroupError::RebalanceInProgress | GroupError::IllegalGeneration | GroupError::Busy,
            ) => {
                self.next = Next::Join;
            }
            _ => {}
        }
    }
}

/// The log takes a part of what is proposed, takes no more, or loses its leader.
fn log_moves(world: &mut World, random: &mut SplitMix64) {
    for _ in 0..random.below(4) {
        world.apply_one();
    }
    if random.chance(30_000)
        && let Some((token, _)) = world.log.pop_back()
    {
        let actions = world.coordinator.refused(view!(world), token);
        world.carry_out(actions);
    }
    if random.chance(5_000) {
        world.fail_over();
    }
}

fn run(seed: u64) {
    let mut random = SplitMix64::new(seed);
    let mut world = World::new();
    world.log_is_slow = true;
    let mut clients: Vec<Client> = (0..12).map(|number| Client::new(number, &mut random)).collect();
    let mut consumers: Vec<_> = (0..8).map(|number| RandomConsumer::new(number, &mut random)).collect();
    let mut stable = 0;
    for _ in 0..STEPS {
        for client in &mut clients {
            if random.chance(700_000) {
                client.act(&mut world, &mut random);
            }
            log_moves(&mut world, &mut random);
        }
        for consumer in &mut consumers {
            if random.chance(500_000) {
                consumer.act(&mut world, &mut random);
            }
            log_moves(&mut world, &mut random);
        }
        // Only classic members are left in a group.
        if random.chance(10_000) {
            let (group, turns) = (format!("group {}", random.between(2, 3)), random.between(20, 200));
            let leaving = consumers.iter_mut().filter(|it| it.consumer.subscription.group_id == group);
            leaving.for_each(|consumer| consumer.rest(&mut world, turns, &mut random));
        }
        if random.chance(3_000) {
            let partitions = u32::try_from(random.between(8, 20)).expect("small");
            world.topics.insert("later".into(), (topic_id(3), partitions));
        }
        world.pass(Millis(random.below(1_500)));
        if let Some((since, request)) = world.invariants.open.values().min_by_key(|(since, _)| *since) {
            assert!(world.now.mono.since(*since) < WAIT_MAX, "{request:?} waits for too long");
        }
        stable += clients.iter().filter(|client| client.next == Next::Read).count();
    }
    assert!(stable > 0, "nobody has ever read anything");
    world.log_is_slow = false;
    world.apply();
    random_consumers::settle(&mut world, &mut consumers);
    // Everybody is gone.
    world.pass(Millis(120_000));
    assert!(world.invariants.open.is_empty(), "{:?}", world.invariants.open);
    assert!(world.groups.iter().all(|(_, record)| record.members.is_empty()));
    assert!(world.groups.consumer_groups().all(|(_, group)| group.members().is_empty()));
    assert_eq!(Groups::restore(world.groups.snapshot()), world.groups);
}

#[test]
fn invariants_hold_whatever_happens() {
    check(0..SHORT_SEEDS);
}

#[test]
#[ignore = "part of the long suite"]
fn invariants_hold_for_more_seeds() {
    check(SHORT_SEEDS..SEEDS);
}

fn check(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let failed = std::panic::catch_unwind(|| run(seed)).is_err();
        assert!(!failed, "seed {seed}");
    }
}
