//! Deliveries against a model with one state for each record, and the settings.

use std::collections::BTreeMap;

use base::{Millis, Mono, SplitMix64, TopicId};

use super::deliveries::{Allowance, Deliveries};
use super::group::{LiveGroup, Step};
use super::*;
use crate::{Groups, Settings, Ticket, Topics, View};

const RECORDS: usize = 60;

fn offer(end: i64) -> Offer {
    Offer {
        partition: SharePartition { topic_id: TopicId([1; 16]), index: 0 },
        topic: "t".into(),
        log_start: 0,
        end,
        initial: 0,
    }
}

#[derive(Clone, Copy, Default)]
struct Record {
    deliveries: u16,
    holder: Option<&'static str>,
    finished: bool,
}

#[test]
fn ranges_behave_like_single_records() {
    let settings = ShareSettings { deliveries_max: 3, pending_max: 20, ..ShareSettings::default() };
    for seed in 0..200 {
        let mut random = SplitMix64::new(seed);
        let mut deliveries = Deliveries::new(Progress::default(), Mono(0));
        let mut model = [Record::default(); RECORDS];
        while !model.iter().all(|record| record.finished) {
            let member = ["a", "b"][random.below(2) as usize];
            for records in deliveries.acquire(
                member,
                &offer(RECORDS as i64),
                &mut Allowance::new(random.below(8) as u32),
                &settings,
                Mono(0),
            ) {
                for record in &mut model[records.first as usize..records.end as usize] {
                    assert!(!record.finished && record.holder.replace(member).is_none(), "seed {seed}: {records:?}");
                    record.deliveries += 1;
                    assert_eq!(record.deliveries, records.deliveries);
                }
            }
            let first = random.below(RECORDS as u64) as usize;
            let end = RECORDS.min(first + 1 + random.below(3) as usize);
            let verdict = [Verdict::Accept, Verdict::Release, Verdict::Reject][random.below(3) as usize];
            let is_valid = model[first..end].iter().all(|record| record.holder == Some(member));
            let acknowledgement = Acknowledgement { first: first as i64, end: end as i64, verdict };
            assert_eq!(deliveries.acknowledge(member, &[acknowledgement], &settings, Mono(0)), is_valid, "seed {seed}");
            deliveries.drop_dead(Mono(0), &settings);
            for record in model[first..end].iter_mut().filter(|_| is_valid) {
                record.holder = None;
                record.finished = verdict != Verdict::Release || record.deliveries == 3;
            }
            assert_eq!(
                deliveries.progress().unfinished(0..RECORDS as i64),
                model.iter().filter(|it| !it.finished).count() as i64
            );
            assert!(deliveries.progress().unfinished(0..deliveries.progress().next) <= 20);
        }
    }
}

#[test]
fn a_renewed_lock_outlasts_its_neighbours() {
    let settings = ShareSettings::default();
    let at = |seconds: u64| Mono(0).plus(Millis(seconds * 1_000));
    let mut deliveries = Deliveries::new(Progress::default(), Mono(0));
    deliveries.acquire("a", &offer(3), &mut Allowance::new(3), &settings, at(0));
    assert!(deliveries.acknowledge(
        "a",
        &[Acknowledgement { first: 1, end: 2, verdict: Verdict::Renew }],
        &settings,
        at(20)
    ));
    assert!(!deliveries.release(None, &settings, at(29)));
    assert!(deliveries.release(None, &settings, at(30)));
    let again = deliveries.acquire("b", &offer(3), &mut Allowance::new(3), &settings, at(30));
    assert_eq!(again.iter().map(|it| (it.first, it.end, it.deliveries)).collect::<Vec<_>>(), [(0, 1, 2), (2, 3, 2)]);
}

#[test]
fn settings_have_their_stated_defaults_and_bounds() {
    let parse = |key: &str, value: &str| ShareSettings::parse([(&key.to_owned(), &value.to_owned())]);
    for (key, default, accepted) in SETTINGS {
        assert_eq!(parse(key, default), Ok(ShareSettings::default()));
        if let Some((low, high)) = accepted.split_once(" to ") {
            let [low, high] = [low, high].map(|bound| bound.parse::<u64>().unwrap());
            let is_refused = |number: u64| matches!(parse(key, &number.to_string()), Err(SettingError::Value { .. }));
            assert_eq!([low - 1, low, high, high + 1].map(is_refused), [true, false, false, true], "{key}");
        }
    }
    assert_eq!(
        parse("share.auto.offset.reset", "by_duration:P1DT1H").unwrap().start,
        StartPosition::Ago(Millis(90_000_000))
    );
    assert!(parse("share.auto.offset.reset", "by_duration:P").is_err());
}

#[test]
fn a_last_delivery_is_alone_in_its_fetch() {
    for (counts, expected) in [([4, 4], [1, 0]), ([4, 1], [1, 0]), ([1, 4], [2, 0]), ([1, 1], [2, 2])] {
        let mut allowance = Allowance::new(9);
        let acquired = counts.map(|deliveries| {
            let progress = Progress {
                next: 2,
                pending: vec![Pending { first: 0, end: 2, deliveries, dead: None }],
                ..Progress::default()
            };
            Deliveries::new(progress, Mono(0))
                .acquire("a", &offer(2), &mut allowance, &ShareSettings::default(), Mono(0))
                .last()
                .map_or(0, |it| it.end)
        });
        assert_eq!(acquired, expected);
    }
}

#[test]
fn a_late_dead_letter_finishes_no_record_after_a_reset() {
    let settings = ShareSettings::default();
    let mut deliveries = Deliveries::new(Progress::default(), Mono(0));
    deliveries.acquire("a", &offer(5), &mut Allowance::new(2), &settings, Mono(0));
    assert!(deliveries.acknowledge(
        "",
        &[Acknowledgement { first: 0, end: 5, verdict: Verdict::Archive }],
        &settings,
        Mono(0)
    ));
    assert_eq!(deliveries.progress().unfinished(0..5), 5);
}

#[test]
fn deleted_records_that_were_not_finished_count_as_missed_and_not_as_lag() {
    let pending = vec![Pending { first: 2, end: 4, deliveries: 1, dead: None }];
    let progress = Progress { next: 6, pending, ..Progress::default() };
    assert_eq!([0..20, 3..20, 10..20, 0..10].map(|offsets| progress.unfinished(offsets)), [16, 15, 10, 6]);
    let mut deliveries = Deliveries::new(progress, Mono(0));
    for (log_start, at) in [(10, 7), (10, 8)] {
        deliveries.prune(log_start, Some(base::Wall(at)));
    }
    assert_eq!(deliveries.progress().missed, Some(Missed { count: 6, at: base::Wall(7) }));
}

/// Has a member join or report while the topic has so many partitions, and returns the first offsets that it then gets of 5 in each.
fn first_offsets(group: &mut LiveGroup, epoch: i32, partitions: u32) -> Vec<Option<i64>> {
    let topics = BTreeMap::from([("t".to_owned(), (TopicId([1; 16]), partitions))]);
    let step =
        Step { topics: &topics, settings: ShareSettings::default(), now: Mono(0), wall: base::Wall(0), may_grow: true };
    let heartbeat =
        ShareHeartbeat { member: "a".into(), epoch, topics: Some(["t".into()].into()), ..Default::default() };
    group.heartbeat(&step, heartbeat).unwrap();
    let first_of = |index| {
        let latest = Offer { partition: SharePartition { index, ..offer(5).partition }, initial: 5, ..offer(5) };
        let exchange = Exchange { member: "a".into(), offers: vec![latest], records_max: 9, ..Exchange::default() };
        group.exchange(&step, &exchange).acquired.into_values().next().map(|records| records[0].first)
    };
    (0..partitions.cast_signed()).map(first_of).collect()
}

#[test]
fn only_added_partitions_start_at_their_beginning() {
    let mut group = LiveGroup::default();
    assert_eq!(first_offsets(&mut group, 0, 2), [None, None]);
    assert_eq!(first_offsets(&mut group, 1, 3), [None, None, Some(0)]);
    // The topic also grows while the group has no member.
    group.members.clear();
    assert_eq!(first_offsets(&mut group, 0, 5), [None, None, None, Some(0), Some(0)]);
}

#[test]
fn a_place_in_one_partition_does_not_make_the_others_new() {
    let topics = BTreeMap::from([("t".to_owned(), (TopicId([1; 16]), 3))]);
    let step =
        Step { topics: &topics, settings: ShareSettings::default(), now: Mono(0), wall: base::Wall(0), may_grow: true };
    let mut group = LiveGroup::default();
    let partitions = vec![(
        0,
        crate::CommittedOffset { offset: 4, leader_epoch: -1, metadata: String::new(), committed: 0, expires: None },
    )]
    .into_iter()
    .collect();
    group.reset(&step, &[crate::TopicCommit { topic: "t".into(), topic_id: TopicId([1; 16]), partitions }]).unwrap();
    assert_eq!(first_offsets(&mut group, 0, 4), [Some(4), None, None, Some(0)]);
}

/// One topic, and the dead-letter topic that this node's tables know.
struct Tables(Option<&'static str>);

impl Topics for Tables {
    fn topic(&self, _: &str) -> Option<(TopicId, u32)> {
        Some((TopicId([1; 16]), 1))
    }

    fn share_settings(&self, _: &str) -> ShareSettings {
        ShareSettings { dead_letter_topic: self.0.map(str::to_owned), ..ShareSettings::default() }
    }

    fn names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(["t"].into_iter())
    }

    fn version(&self) -> u64 {
        0
    }
}

/// A coordinator whose group `g` has one member, which holds the offsets 0 and 1.
struct Queue {
    coordinator: ShareCoordinator,
    tables: Tables,
    now: Mono,
    /// The unfinished records, according to the last proposal.
    unfinished: i64,
}

impl Queue {
    fn new() -> Queue {
        let mut queue =
            Queue { coordinator: ShareCoordinator::default(), tables: Tables(None), now: Mono(0), unfinished: 2 };
        let topics = Some(["t".into()].into());
        queue.call(ShareCall::Heartbeat(ShareHeartbeat { member: "a".into(), topics, ..Default::default() }));
        let fetch = Exchange { member: "a".into(), offers: vec![offer(2)], records_max: 2, ..Exchange::default() };
        queue.call(ShareCall::Exchange(fetch));
        queue
    }

    /// Takes a step a second later, and returns whether the coordinator asks for current tables.
    fn step(&mut self, step: impl FnOnce(&mut ShareCoordinator, &View<'_>, &ShareGroups) -> Vec<ShareAction>) -> bool {
        self.now = self.now.plus(Millis(1_000));
        let now = base::Now { mono: self.now, wall: base::Wall(0) };
        let view = View { settings: Settings::DEFAULT, groups: &Groups::default(), topics: &self.tables, now };
        let actions = step(&mut self.coordinator, &view, &ShareGroups::default());
        for action in &actions {
            if let ShareAction::Propose(_, command) = action
                && let Some((_, Some(progress))) = command.partitions.iter().next()
            {
                self.unfinished = progress.unfinished(0..2);
            }
        }
        actions.iter().any(|action| matches!(action, ShareAction::CatchUp))
    }

    fn call(&mut self, call: ShareCall) -> bool {
        self.step(|coordinator, view, state| coordinator.request(view, state, false, Ticket(1), call.to("g")))
    }

    fn reject(&mut self, first: i64) -> bool {
        let rejected = vec![Acknowledgement { first, end: first + 1, verdict: Verdict::Reject }];
        let acknowledgements = [(offer(2).partition, rejected)].into();
        self.call(ShareCall::Exchange(Exchange { member: "a".into(), acknowledgements, ..Exchange::default() }))
    }

    fn caught_up(&mut self, time: Option<Mono>) -> bool {
        self.step(|coordinator, view, state| coordinator.caught_up(view, state, time))
    }
}

#[test]
fn a_rejected_record_is_kept_for_a_dead_letter_topic_that_the_tables_lacked() {
    let mut queue = Queue::new();
    assert!(queue.reject(0));
    queue.tables = Tables(Some("letters"));
    assert!(!queue.caught_up(Some(queue.now)));
    assert!(!queue.step(ShareCoordinator::tick));
    assert_eq!(queue.unfinished, 2);
}

#[test]
fn a_rejected_record_is_dropped_only_by_tables_that_are_as_new_as_its_rejection() {
    let mut queue = Queue::new();
    assert!(queue.reject(0));
    let asked = queue.now;
    assert!(queue.reject(1));
    assert!(queue.caught_up(Some(asked)));
    assert_eq!(queue.unfinished, 1);
    assert!(!queue.caught_up(None));
    assert!(queue.step(ShareCoordinator::tick));
    assert_eq!(queue.unfinished, 1);
    assert!(!queue.caught_up(Some(queue.now)));
    assert_eq!(queue.unfinished, 0);
}

#[test]
fn a_record_that_an_outdated_limit_gave_up_is_delivered_again() {
    let settings = ShareSettings::default();
    let dead = |first, deliveries, cause| Pending { first, end: first + 1, deliveries, dead: Some(cause) };
    let pending = vec![
        dead(0, 1, DeadCause::Rejected),
        dead(1, settings.deliveries_max - 3, DeadCause::DeliveredTooOften),
        dead(2, settings.deliveries_max, DeadCause::DeliveredTooOften),
    ];
    let mut deliveries = Deliveries::new(Progress { next: 3, pending, ..Progress::default() }, Mono(0));
    assert!(deliveries.drop_dead(Mono(0), &settings));
    let acquired = deliveries.acquire("a", &offer(3), &mut Allowance::new(3), &settings, Mono(0));
    assert_eq!(Vec::from_iter(acquired.iter().map(|it| it.first..it.end)), std::slice::from_ref(&(1..2)));
}

#[test]
fn records_that_wait_to_be_dropped_have_a_limit_of_their_own() {
    let settings = ShareSettings { pending_max: 1, ..ShareSettings::default() };
    let delivers_after = |dead: i64| {
        let pending = vec![Pending { first: 0, end: dead, deliveries: 1, dead: Some(DeadCause::Rejected) }];
        let progress = Progress { next: dead, pending, ..Progress::default() };
        Deliveries::new(progress, Mono(0)).has_available(&offer(dead + 1), &settings)
    };
    assert!(delivers_after(crate::limits::SHARE_UNDROPPED_MAX - 1));
    assert!(!delivers_after(crate::limits::SHARE_UNDROPPED_MAX));
}

#[test]
fn a_group_does_not_begin_at_an_uncertain_start_but_goes_on_where_it_has_begun() {
    let step = Step {
        topics: &Tables(None),
        settings: ShareSettings::default(),
        now: Mono(0),
        wall: base::Wall(0),
        may_grow: true,
    };
    let mut group = LiveGroup::default();
    let topics = Some(["t".into()].into());
    group.heartbeat(&step, ShareHeartbeat { member: "a".into(), topics, ..Default::default() }).unwrap();
    let mut fetch = |initial, is_start_uncertain| {
        let offers = vec![Offer { initial, ..offer(9) }];
        let exchange =
            Exchange { member: "a".into(), offers, records_max: 1, is_start_uncertain, ..Exchange::default() };
        let Exchanged { acquired, unplaced, .. } = group.exchange(&step, &exchange);
        (acquired.values().flatten().next().map(|it| it.first), unplaced.is_some())
    };
    assert_eq!(fetch(8, Some(true)), (None, true));
    assert_eq!(fetch(0, None), (Some(0), false));
    assert_eq!(fetch(8, Some(true)), (Some(1), false));
}
