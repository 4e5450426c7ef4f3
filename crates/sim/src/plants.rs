//! How sharp the simulator is: for every mistake that can be planted, how many seeds it takes until a checker objects,
//! and which one.

use std::collections::BTreeMap;
use std::fmt;

use base::simulation::Plant;

use crate::check::background::{
    alerts, apps, backups, balance, cluster_keys, holders, images, jobs, links, own_topics, queue, sleep, tiers,
    volumes, webhooks,
};
use crate::check::{Violation, moves};
use crate::config::SimConfig;
use crate::mistake::Mistake;
use crate::run::{replay_command, run, sweep};

/// What became of the search for one mistake.
#[derive(Debug)]
pub struct Hunt {
    pub mistake: Mistake,
    /// As it was run, with the first seed.
    pub cfg: SimConfig,
    pub seeds_max: u64,
    /// The seed that showed it, and how.
    pub found: Option<(u64, Violation)>,
    /// What that seed breaks without the mistake: then it is not the mistake that was found, but a real one.
    pub real: Option<Violation>,
}

impl Hunt {
    /// Seeds run until it was found, that one included.
    #[must_use]
    pub fn seeds(&self) -> Option<u64> {
        self.found.as_ref().map(|(seed, _)| seed - self.cfg.seed + 1)
    }

    /// The command that shows it.
    #[must_use]
    pub fn command(&self) -> Option<String> {
        let (seed, _) = self.found.as_ref()?;
        Some(replay_command(&SimConfig { seed: *seed, ..self.cfg.clone() }))
    }

    /// Whether a seed showed the mistake, and to the checker that was written for it, if it has one.
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        self.found.is_some() && self.bypassed_checker().is_none()
    }

    /// The mistake's own checker, if another one objected first.
    fn bypassed_checker(&self) -> Option<&'static str> {
        let (_, violation) = self.found.as_ref()?;
        own_checker(self.mistake).filter(|own| *own != violation.invariant)
    }
}

/// Mistakes in the product's code that are hard to find: most show only after more than 100 seeds, some after
/// fewer as long as runs are drawn as they are.
const RARE: [Plant; 19] = [
    Plant::BackupUsesCondemnedChunks,
    Plant::DamagedReadPassed,
    Plant::OffsetsWithoutTombstones,
    Plant::OnceForgotten,
    Plant::OldCheckpointRemovedEarly,
    Plant::UncertainNotRewritten,
    Plant::UnknownReplicaRemoved,
    Plant::StaleTablesActedOn,
    Plant::SegmentReusedEarly,
    Plant::MembersNotTold,
    Plant::RequestNamesReused,
    Plant::ReasonsRepeated,
    Plant::LearnersPromotedAtOnce,
    Plant::ReadsShareAnOlderRound,
    Plant::ReadsTrustLease,
    Plant::TornFramesAccepted,
    Plant::LateEntryTakenForRetry,
    Plant::TierTrustsDeposedLeader,
    Plant::LinkTrustsDeposedLeader,
];

/// Within how many seeds the simulator must find the mistake.
#[must_use]
pub fn seeds_allowed(mistake: Mistake) -> u64 {
    match mistake {
        Mistake::Code(plant) if RARE.contains(&plant) => 2_000,
        _ => 100,
    }
}

/// The invariant that a mistake in background work or in a move must break. This shows that each of those checkers can fail.
#[must_use]
pub fn own_checker(mistake: Mistake) -> Option<&'static str> {
    let Mistake::Code(plant) = mistake else { return None };
    Some(match plant {
        Plant::BackupSkipsBatchAtEnd
        | Plant::BackupEndsAtOpenTransaction
        | Plant::BackupTakesOffsetsLast
        | Plant::BackupReusesOldSnapshot
        | Plant::RestoreForgetsKeys => backups::EQUAL,
        Plant::LinkCopiesAborted
        | Plant::LinkIgnoresEpochs
        | Plant::LinkPromotedWithLag
        | Plant::LinkTrustsCompactedEnd
        | Plant::LinkTrustsEqualEpoch
        | Plant::MirrorTakesMarkers => links::SAME_OFFSETS,
        Plant::LinkPositionsEarly | Plant::LinkDropsShareGroups | Plant::LinkIgnoresRefusedPositions => {
            links::POSITIONS
        }
        Plant::LinkMissesNewPartition | Plant::LinkTrustsDeposedLeader => links::NAMED,
        Plant::LinkRefusesAfterOneRound => links::PROGRESS,
        Plant::ClustersShareProducerIds => links::CONFIRMED,
        Plant::MirroredAfterPromotion => links::FINAL,
        Plant::BalanceIgnoresZones | Plant::BalanceMovesAssigned | Plant::PlannersIgnoreStore => balance::RULES,
        Plant::BalanceTrustsReports | Plant::BalanceWithoutThreshold => balance::SETTLES,
        Plant::TierCommitsFailedUpload | Plant::TierOffloadsEarly | Plant::TierTakesStaleUpload => tiers::READABLE,
        Plant::TierCountsBytesTwice => tiers::RETAINED,
        Plant::TierKeepsOrphans => tiers::NO_ORPHANS,
        Plant::TierOffloadsUnseen | Plant::TierOffloadsAltered => tiers::LAST_COPY,
        Plant::TierForgetsIdFile => tiers::READABLE,
        Plant::TierSharesFolders | Plant::TierCopyForgottenWithTopic | Plant::TierTakesNewerForOrphans => {
            tiers::OWN_OBJECTS
        }
        Plant::WebhookResumesAtEnd | Plant::WebhookTimeoutCounts => webhooks::IN_ORDER,
        Plant::OldReplicaRetiredEarly | Plant::ReplicaEvicted => apps::AVAILABLE,
        Plant::ReplicaNotDrained => apps::DRAINED,
        Plant::LateDuplicateWritten => volumes::READS,
        Plant::LogReleasedBeforeSync | Plant::MixedCopyInstalled | Plant::DiscardNotInTable => volumes::EQUAL,
        Plant::ReplacedAttachmentServed => volumes::FENCED,
        Plant::OutdatedImageOpened => volumes::CURRENT,
        Plant::BlocksNotVerified => volumes::SOUND,
        Plant::AilingReplicaKept | Plant::CopyIgnoresRoom | Plant::PlacementIgnoresConditions => volumes::ROOM,
        Plant::FailedReplicaRetiredUnseen => volumes::FAILED_ONES_STAY,
        Plant::SpareRetiredUnseen => volumes::SOUND_ONES_STAY,
        Plant::ReserveNeverLent | Plant::FullMajorityDropsWrites => volumes::CLEANABLE,
        Plant::ReplicasLeaveBeforeGuests => volumes::WRITTEN_OUT,
        Plant::DrainTakesSilenceAsFinal => moves::PATIENT,
        Plant::SnapshotPlacedApart => volumes::TOGETHER,
        Plant::StalledGuestMoved => volumes::STAYS_PUT,
        Plant::BackupUsesCondemnedChunks => backups::SOUND,
        Plant::LinkForgetsLostPositions | Plant::LinkTrustsListOfGroups => links::POSITIONS,
        Plant::RecoveryTrustsCoordinators => crate::recovery::RECOVERABLE,
        Plant::RevivalForgetsLostPositions => crate::revivals::NO_SKIP,
        Plant::BackupEndsAtLostObject => backups::SAVES_THE_REST,
        Plant::UnusedStoreKept => tiers::REPLACEABLE,
        Plant::ShareMissesInSilence => queue::NAMED,
        Plant::ReplacedRunsUnnamed => jobs::NAMED,
        Plant::WakeLost => sleep::SERVED,
        Plant::SilentNodeCountsAsIdle => sleep::ONLY_IDLE,
        Plant::SleeperHasNoOffset => sleep::CONSUMED,
        Plant::ImagesOfRevisionsNotNeeded => images::KEPT,
        Plant::FailedRevisionKept => apps::CONVERGES,
        Plant::ChallengeNotReplicated => apps::CERTIFIED,
        Plant::TickRepeated => jobs::TICKS,
        Plant::StaleAttemptAccepted => jobs::CURRENT,
        Plant::JobOffsetOutsideTransaction => jobs::ONCE,
        Plant::ShareAcknowledgedEarly => queue::FINAL,
        Plant::ShareLockIgnored => queue::EXCLUSIVE,
        Plant::AlertRaisedAgain | Plant::SilentNodeClearsAlert => alerts::ONCE,
        Plant::ImagesCollectedByOldState | Plant::ImageCollectedDuringImport | Plant::ImagesOfVmsNotNeeded => {
            images::KEPT
        }
        Plant::HolderNotFenced | Plant::FormerHolderStaysConnected => holders::ONE_HOLDER,
        Plant::AuditRetriesUnderNewId => own_topics::AUDITED,
        Plant::ConsoleSequenceSkipped => own_topics::CONSOLE,
        Plant::OffsetsWithoutTombstones => own_topics::OFFSETS,
        Plant::OnlyNewestKeyShared => cluster_keys::SHARED,
        Plant::AbortedMoveCommitted | Plant::MoveResumedUndecided => moves::DECIDED,
        Plant::MoveFilesRemovedUndecided => moves::KEPT,
        Plant::MoveOutlastsItsHosts => moves::ENDS,
        Plant::MoveLeavesVolumes => moves::NEWEST,
        other => return crate::scale::invariant_against(other),
    })
}

/// Runs seeds from `cfg.seed` on with the mistake that `cfg` plants, until one fails or `seeds_max` did not. A mistake can break
/// several invariants, so the search goes on until its own checker objects.
///
/// # Panics
/// If nothing is planted.
#[must_use]
pub fn hunt(cfg: &SimConfig, seeds_max: u64, jobs: usize) -> Hunt {
    let mistake = cfg.plant.expect("there is something to hunt");
    let mut hunt = Hunt { mistake, cfg: cfg.clone(), seeds_max, found: None, real: None };
    while !hunt.has_succeeded() && hunt.real.is_none() {
        let tried = hunt.seeds().unwrap_or(0);
        let rest = SimConfig { seed: cfg.seed + tried, ..cfg.clone() };
        let Some((seed, violation)) = sweep(&rest, seeds_max - tried, jobs, false).failed.into_iter().next() else {
            break;
        };
        hunt.real = run(&SimConfig { seed, plant: None, ..cfg.clone() }).violation;
        hunt.found = hunt.real.is_none().then_some((seed, violation));
    }
    hunt
}

/// As [`hunt`], but tries `known_seed` before all others. That saves most runs while the seeds mean what they did.
#[must_use]
pub fn hunt_from(known_seed: Option<u64>, cfg: &SimConfig, seeds_max: u64, jobs: usize) -> Hunt {
    let allowed = known_seed.filter(|seed| (cfg.seed..cfg.seed + seeds_max).contains(seed));
    match allowed.map(|seed| hunt(&SimConfig { seed, ..cfg.clone() }, 1, 1)) {
        Some(known) if known.has_succeeded() || known.real.is_some() => Hunt { cfg: cfg.clone(), seeds_max, ..known },
        _ => hunt(cfg, seeds_max, jobs),
    }
}

/// The seed that showed `mistake`, according to a `page` that [`markdown`] has written.
#[must_use]
pub fn noted_seed(page: &str, mistake: Mistake) -> Option<u64> {
    let start = format!("| `{}` |", mistake.name());
    let (_, after) = page.lines().find(|line| line.starts_with(&start))?.split_once("`--seed ")?;
    after.split(' ').next()?.parse().ok()
}

impl fmt::Display for Hunt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, meaning) = (self.mistake.name(), self.mistake.meaning());
        match (&self.found, self.seeds()) {
            (Some((seed, violation)), _) if let Some(own) = self.bypassed_checker() => {
                write!(f, "{name:32} SEED {seed} BREAKS ANOTHER CHECK THAN \"{own}\": {violation}")
            }
            (Some((_, violation)), Some(seeds)) => {
                write!(f, "{name:32} {seeds:5}  {:45} {meaning}", violation.invariant)
            }
            _ if let Some(violation) = &self.real => {
                write!(f, "{name:32} A SEED FAILS WITHOUT IT, TOO: {violation}")
            }
            _ => write!(f, "{name:32} HIDDEN after {} seeds  {meaning}", self.seeds_max),
        }
    }
}

/// The hunts as `crates/sim/tests/fixtures/plants.md`.
#[must_use]
pub fn markdown(hunts: &[Hunt]) -> String {
    let usual = usual_faults(hunts);
    let rows = |code: bool| {
        let of_kind = hunts.iter().filter(move |hunt| matches!(hunt.mistake, Mistake::Code(_)) == code);
        of_kind.map(|hunt| row(hunt, &usual)).collect::<String>()
    };
    format!(
        "{}## In muster's code\n\n{HEAD}{}\n## In the simulated disk, network and driver\n\n{HEAD}{}",
        introduction(&usual),
        rows(true),
        rows(false),
    )
}

/// What stands before the tables.
fn introduction(usual: &str) -> String {
    format!(
        "# Planted mistakes\n\n\
         Mistakes are planted one at a time, to show that the simulator would find them. The tables say after how many \
         seeds\n(counted from 1) a check failed, and which one. docs/contribute/testing.md explains \
         how it works.\n\n\
         `make test WHAT=plants` looks for all of them and writes this page. Without `FULL=1` it tries the seed of a row \
         first, so an\nearlier one may fail too. `make test` looks for those in the simulator's seams.\n\n\
         To see one again, set the faults that most of them need, and pass the last column to `muster-sim replay`:\n\n\
         ```\nUSUAL={usual}\n```\n\n"
    )
}

/// The set of faults that most hunts have: long, and so written once.
fn usual_faults(hunts: &[Hunt]) -> String {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    hunts.iter().for_each(|hunt| *counts.entry(hunt.cfg.faults.to_string()).or_default() += 1);
    counts.into_iter().max_by_key(|(_, count)| *count).map_or_else(String::new, |(faults, _)| faults)
}

const HEAD: &str = "| mistake | what it does | seeds | failed check | `muster-sim replay` |\n|---|---|---|---|---|\n";

fn row(hunt: &Hunt, usual: &str) -> String {
    let (name, meaning) = (hunt.mistake.name(), hunt.mistake.meaning());
    let seeds = hunt.seeds().map_or_else(|| format!("hidden for {}", hunt.seeds_max), |seeds| seeds.to_string());
    let invariant = hunt.found.as_ref().map_or("-", |(_, violation)| violation.invariant);
    let command = hunt.command().unwrap_or_default();
    let arguments = command.strip_prefix("muster-sim replay ").unwrap_or_default();
    let arguments = arguments.split(" --trace").next().unwrap_or_default();
    let arguments = arguments.replace(&format!("--faults {usual} "), "--faults $USUAL ");
    format!("| `{name}` | {meaning} | {seeds} | {invariant} | `{arguments}` |\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = include_str!("../tests/fixtures/plants.md");

    #[test]
    fn a_hunt_fails_if_another_checker_objects_first() {
        let mistake = Mistake::Code(Plant::TickRepeated);
        let ended_by = |invariant: Option<&'static str>| Hunt {
            mistake,
            cfg: SimConfig::with_mistake(mistake, 1),
            seeds_max: 100,
            found: invariant.map(|invariant| (7, Violation { invariant, at: 0, detail: String::new() })),
            real: None,
        };
        assert!(ended_by(Some(jobs::TICKS)).has_succeeded());
        assert!(!ended_by(None).has_succeeded());
        let bypassed = ended_by(Some(alerts::ONCE));
        assert!(!bypassed.has_succeeded() && bypassed.to_string().contains(jobs::TICKS), "{bypassed}");
    }

    #[test]
    fn a_known_seed_is_tried_first_and_is_not_trusted() {
        let mistake = Mistake::Code(Plant::VoteTwice);
        let cfg = SimConfig::with_mistake(mistake, 1);
        let first = hunt(&cfg, 100, 1).seeds().expect("the mistake is found");
        let (later, _) =
            hunt(&SimConfig { seed: first + 1, ..cfg.clone() }, 100, 1).found.expect("another seed shows it");

        let page = markdown(&[hunt_from(Some(later), &cfg, 200, 1)]);
        assert_eq!(noted_seed(&page, mistake), Some(later));
        assert_eq!(noted_seed(&page, Mistake::Code(Plant::TickRepeated)), None);
        assert_eq!(hunt_from(Some(later), &cfg, first, 1).seeds(), Some(first), "the known seed is beyond the limit");
        let shows_nothing = |seed: &u64| !hunt(&SimConfig { seed: *seed, ..cfg.clone() }, 1, 1).has_succeeded();
        let stale = (1..100).find(shows_nothing).expect("the mistake needs a fault at the right moment");
        assert_eq!(hunt_from(Some(stale), &cfg, 100, 1).seeds(), Some(first));
    }

    /// Only `make test WHAT=plants` knows the seeds, so this test compares the rest.
    #[test]
    fn the_page_says_what_this_version_would_write() {
        let usual = PAGE.lines().find_map(|line| line.strip_prefix("USUAL=")).expect("the page names the usual faults");
        assert!(PAGE.starts_with(&introduction(usual)), "the introduction differs: {}", introduction(usual));
        assert_eq!(PAGE.matches(HEAD).count(), 2, "the tables have another head");
        for mistake in Mistake::all() {
            let row = format!("| `{}` | {} |", mistake.name(), mistake.meaning());
            assert!(PAGE.contains(&row), "no row begins with: {row}");
        }
    }
}
