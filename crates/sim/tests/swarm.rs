//! The swarm finds the faults that release 0.4.0 had where features meet.

use base::simulation::Plant;
use sim::plants::own_checker;
use sim::{Fault, Mistake, SimConfig, Violation, commit, replay_command, run};

/// How many suitable seeds may be needed to show one mistake.
const RUNS_MAX: usize = 100;

/// Each search begins at a seed that has shown the mistake before.
const FAULTS_OF_0_4: [(Plant, u64); 31] = [
    (Plant::AilingReplicaKept, 7),
    (Plant::BackupEndsAtLostObject, 252),
    (Plant::ClustersShareProducerIds, 2),
    (Plant::CopyIgnoresRoom, 7),
    (Plant::DrainTakesSilenceAsFinal, 13213),
    (Plant::FailedReplicaRetiredUnseen, 7),
    (Plant::FullMajorityDropsWrites, 16),
    (Plant::LinkDropsShareGroups, 2),
    (Plant::LinkIgnoresRefusedPositions, 71),
    (Plant::LinkMissesNewPartition, 43),
    (Plant::LinkTrustsCompactedEnd, 201),
    (Plant::LinkTrustsEqualEpoch, 68),
    (Plant::LostMajorityNeverRevived, 154),
    (Plant::MissingIndexNotRebuilt, 33),
    (Plant::OutdatedImageOpened, 734),
    (Plant::PlacementIgnoresConditions, 11),
    (Plant::PlannersIgnoreStore, 904),
    (Plant::ReplacedRunsUnnamed, 471),
    (Plant::ReplicasLeaveBeforeGuests, 7),
    (Plant::ReserveNeverLent, 7),
    (Plant::ShareMissesInSilence, 857),
    (Plant::SnapshotPlacedApart, 7),
    (Plant::SpareRetiredUnseen, 16),
    (Plant::StalledGuestMoved, 7),
    (Plant::SurvivorWaitsForRemoved, 137),
    (Plant::TierCopyForgottenWithTopic, 23),
    (Plant::TierForgetsIdFile, 68),
    (Plant::TierOffloadsAltered, 46),
    (Plant::TierOffloadsUnseen, 23),
    (Plant::TierTakesNewerForOrphans, 75),
    (Plant::UnusedStoreKept, 1),
];

/// Faults of standbys, backups and recoveries.
const FAULTS_OF_RECOVERY: [(Plant, u64); 5] = [
    (Plant::BackupUsesCondemnedChunks, 3252),
    (Plant::LinkForgetsLostPositions, 15),
    (Plant::LinkTrustsListOfGroups, 17),
    (Plant::RecoveryTrustsCoordinators, 3),
    (Plant::RevivalForgetsLostPositions, 1609),
];

/// Whether a run has the workloads, faults and nodes with which the mistake is usually hunted. Other runs rarely show it.
fn is_suitable(run: &SimConfig, usual: &SimConfig) -> bool {
    let is_calm = |it: &SimConfig| it.faults.0.iter().all(|fault| *fault == Fault::Drift);
    let has_faults =
        usual.faults.0.iter().all(|it| matches!(it, Fault::Drift | Fault::Transfer) || run.faults.0.contains(it));
    let has_nodes =
        if usual.nodes == 2 { run.nodes == 2 && is_calm(run) == is_calm(usual) } else { run.nodes >= usual.nodes };
    has_faults && has_nodes && usual.workloads.iter().all(|workload| run.has(workload))
}

#[test]
fn a_few_seeds_break_no_invariant() {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let sweep = sim::sweep_watched(&SimConfig::of_swarm, 1..7, cores, false, &|_| {});
    if let Some((seed, violation)) = sweep.failed.first_key_value() {
        panic!(
            "seed {seed} at commit {}: {violation}\nreplay: {}",
            commit(),
            replay_command(&SimConfig::of_swarm(*seed))
        );
    }
    assert!(sweep.stats.background.len() > 10, "hardly anything was judged:\n{}", sweep.stats);
}

#[test]
#[ignore = "part of the sim suite"]
fn each_planted_fault_of_0_4_is_found() {
    assert_found(&FAULTS_OF_0_4);
}

#[test]
#[ignore = "part of the sim suite"]
fn each_planted_fault_of_recovery_is_found() {
    assert_found(&FAULTS_OF_RECOVERY);
}

fn assert_found(plants: &[(Plant, u64)]) {
    let mut hidden = Vec::new();
    for &(plant, first) in plants {
        let mistake = Mistake::Code(plant);
        let usual = SimConfig::with_mistake(mistake, 1);
        let suitable = (first..).map(SimConfig::of_swarm).filter(|run| run.seed == first || is_suitable(run, &usual));
        let mut outcomes = suitable.take(RUNS_MAX).map(|cfg| run(&SimConfig { plant: Some(mistake), ..cfg }));
        let is_own = |violation: &Violation| own_checker(mistake).is_none_or(|own| own == violation.invariant);
        let found = outcomes.find_map(|outcome| Some((outcome.seed, outcome.violation.filter(is_own)?)));
        let Some((seed, violation)) = found else {
            hidden.push(mistake.name());
            continue;
        };
        println!("{mistake}: seed {seed}: {}", violation.invariant);
        let real = run(&SimConfig::of_swarm(seed)).violation;
        assert!(real.is_none(), "seed {seed} fails without {mistake} too: {real:?}");
    }
    assert!(hidden.is_empty(), "{RUNS_MAX} seeds do not show {hidden:?}");
}
