//! Mistakes that a run can have planted. A run with one must end in a violation: that shows that the checkers can fail,
//! and that the faults reach what they are to reach.
//!
//! Some lie in the simulator's own seams, where the product relies on disk, network and driver ([`Seam`]); the others
//! in the product's code, at the places that keep its rules ([`Plant`]).

use std::fmt;
use std::str::FromStr;

use base::simulation::{Plant, plant};

use crate::config::{Fault, FaultSet, SimConfig};
use crate::workloads::Workload;

/// A mistake of the world around the product.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Seam {
    /// Disks call writes durable that are not.
    LyingDisk,
    /// A crash takes a disk back, whole and undamaged, to what it was some time before (a restored backup).
    RestoredDisk,
    /// A crashed node comes back with an empty disk and its old identity.
    AmnesiacNode,
    /// The network turns refused votes into granted ones.
    ForgedVotes,
    /// The network raises the term of every tenth control message.
    RaisedTerms,
    /// The driver tells producers that a failed write succeeded.
    FalseAcknowledgement,
    /// The driver drops the answers of every fifth request.
    LostReplies,
    /// The network flips a bit in the payload of some entries.
    FlippedEntries,
    /// A node starts while a write of its killed predecessor is still under way.
    LateWriteNotAwaited,
}

impl Seam {
    /// All of them, with name and meaning.
    const ALL: [(Seam, &'static str, &'static str); 9] = [
        (Seam::LyingDisk, "lying-disk", "Disks report writes as durable that are not."),
        (Seam::RestoredDisk, "restored-disk", "After a crash, a disk has an earlier state."),
        (Seam::AmnesiacNode, "amnesiac-node", "After a crash, a node has an empty disk and its old identity."),
        (Seam::ForgedVotes, "forged-votes", "The network turns refused votes into granted ones."),
        (Seam::RaisedTerms, "raised-terms", "The network raises the term of every tenth control message."),
        (
            Seam::FalseAcknowledgement,
            "false-acknowledgement",
            "The driver tells producers that a failed write succeeded.",
        ),
        (Seam::LostReplies, "lost-replies", "The driver drops the answers of every fifth request."),
        (Seam::FlippedEntries, "flipped-entries", "The network flips a bit in the payload of some entries."),
        (
            Seam::LateWriteNotAwaited,
            "late-write-not-awaited",
            "A node starts while a write of its killed predecessor is still under way.",
        ),
    ];

    fn row(self) -> (&'static str, &'static str) {
        let row = Seam::ALL.iter().find(|(seam, ..)| *seam == self);
        row.map_or(("", ""), |(_, name, meaning)| (name, meaning))
    }
}

/// What is planted in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mistake {
    /// In the simulator's seams.
    Seam(Seam),
    /// In the product's code.
    Code(Plant),
}

/// Mistakes that only runs with transactions and groups can show.
const OF_APPLICATIONS: [Plant; 14] = [
    Plant::LateWriteOpensTransaction,
    Plant::MarkersEndNextTransaction,
    Plant::RefusedMarkerCounts,
    Plant::CoordinatorAnswersUnconfirmed,
    Plant::TransactionsNotResumed,
    Plant::EndedAfterFirstMarker,
    Plant::FencedProducerEnds,
    Plant::StableOffsetOfNewest,
    Plant::AbortedSearchStopsEarly,
    Plant::AbortedOffsetsCount,
    Plant::UndecidedOffsetsHidden,
    Plant::FormerMembersCommit,
    Plant::AssignedBeforeRevoked,
    Plant::CheckpointLosesOffsets,
];

impl Mistake {
    /// All of them.
    pub fn all() -> impl Iterator<Item = Mistake> {
        let seams = Seam::ALL.iter().map(|(seam, ..)| Mistake::Seam(*seam));
        seams.chain(Plant::ALL.iter().copied().map(Mistake::Code))
    }

    /// Its name on the command line and in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Mistake::Seam(seam) => seam.row().0,
            Mistake::Code(plant) => plant.name(),
        }
    }

    /// What it does, in a sentence.
    #[must_use]
    pub fn meaning(self) -> &'static str {
        match self {
            Mistake::Seam(seam) => seam.row().1,
            Mistake::Code(plant) => plant.meaning(),
        }
    }
}

impl FromStr for Mistake {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = || Mistake::all().map(Mistake::name).collect::<Vec<_>>().join(", ");
        Mistake::all()
            .find(|mistake| mistake.name() == text)
            .ok_or_else(|| format!("no mistake is called {text:?}: {}", names()))
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Mistakes that only runs with a compacted topic can show.
const OF_COMPACTION: [Plant; 9] = [
    Plant::CompactionDropsQuietKeys,
    Plant::CompactionSkipsKeys,
    Plant::CompactionCountsAborted,
    Plant::CompactionPassesUndecided,
    Plant::AbortsOutliveMarkers,
    Plant::TombstoneRemovedAtOnce,
    Plant::CompactedNotSynced,
    Plant::ReplacedSegmentsRemovedEarly,
    Plant::PulledRecordsLoseBatch,
];

/// Mistakes that only runs with VMs that fail over can show.
const OF_FAILOVER: &[Plant] = &[
    Plant::VmLeaseFromArrival,
    Plant::VmLeaseNotAwaited,
    Plant::VmLeaseOfOldEpoch,
    Plant::VmLeaseRenewedWhileExpiring,
    Plant::VmLeaseNeverExpires,
    Plant::VmStartedWithoutLease,
    Plant::UnfencedVmExpires,
    Plant::RemovalSkipsVmLease,
    Plant::StaleConsoleAccepted,
    Plant::StaleGuestCommandApplied,
    Plant::StaleGuestWriteAccepted,
    Plant::GuestsJudgedByOldTables,
];

/// Mistakes that only runs with live moves can show.
const OF_MOVES: &[Plant] = &[
    Plant::AbortedMoveCommitted,
    Plant::MoveResumedUndecided,
    Plant::MoveFilesRemovedUndecided,
    Plant::MovedGuestWithoutLease,
    Plant::MoveOutlastsItsHosts,
    Plant::MoveLeavesVolumes,
];

const OF_CROWDING: &[Plant] = &[
    Plant::AilingReplicaKept,
    Plant::CopyIgnoresRoom,
    Plant::FailedReplicaRetiredUnseen,
    Plant::FullMajorityDropsWrites,
    Plant::PlacementIgnoresConditions,
    Plant::ReplicasLeaveBeforeGuests,
    Plant::ReserveNeverLent,
    Plant::SnapshotPlacedApart,
    Plant::SpareRetiredUnseen,
    Plant::StalledGuestMoved,
];

/// Mistakes that only runs with a sleeping app can show.
const OF_SLEEP: &[Plant] =
    &[Plant::WakeLost, Plant::SilentNodeCountsAsIdle, Plant::SleeperHasNoOffset, Plant::ImagesOfRevisionsNotNeeded];

/// Mistakes that only runs with a replicated volume can show.
const OF_VOLUMES: &[Plant] = &[
    Plant::BlocksAnsweredEarly,
    Plant::LogReleasedBeforeSync,
    Plant::LateDuplicateWritten,
    Plant::MixedCopyInstalled,
    Plant::DiscardNotInTable,
    Plant::ReplacedAttachmentServed,
    Plant::BlocksNotVerified,
    Plant::OutdatedImageOpened,
];

/// Mistakes that only runs with apps can show.
const OF_APPS: &[Plant] = &[
    Plant::OldReplicaRetiredEarly,
    Plant::ReplicaNotDrained,
    Plant::FailedRevisionKept,
    Plant::ReplicaEvicted,
    Plant::ChallengeNotReplicated,
];

/// Mistakes that only runs with jobs and share groups can show.
const OF_BATCH: &[Plant] = &[
    Plant::TickRepeated,
    Plant::StaleAttemptAccepted,
    Plant::JobOffsetOutsideTransaction,
    Plant::ShareAcknowledgedEarly,
    Plant::ShareLockIgnored,
    Plant::ShareMissesInSilence,
    Plant::ReplacedRunsUnnamed,
];

const OF_BALANCE: &[Plant] = &[
    Plant::BalanceIgnoresZones,
    Plant::BalanceMovesAssigned,
    Plant::BalanceTrustsReports,
    Plant::BalanceWithoutThreshold,
];

const OF_TIERS: &[Plant] = &[
    Plant::TierCommitsFailedUpload,
    Plant::TierCountsBytesTwice,
    Plant::TierKeepsOrphans,
    Plant::TierOffloadsEarly,
    Plant::TierOffloadsUnseen,
    Plant::TierOffloadsAltered,
    Plant::TierForgetsIdFile,
    Plant::TierCopyForgottenWithTopic,
    Plant::TierSharesFolders,
    Plant::TierTakesNewerForOrphans,
    Plant::TierTakesStaleUpload,
    Plant::BackupEndsAtLostObject,
    Plant::UnusedStoreKept,
];

const OF_LINKS: &[Plant] = &[
    Plant::ClustersShareProducerIds,
    Plant::LinkCopiesAborted,
    Plant::LinkDropsShareGroups,
    Plant::LinkForgetsLostPositions,
    Plant::LinkIgnoresRefusedPositions,
    Plant::LinkMissesNewPartition,
    Plant::LinkTrustsCompactedEnd,
    Plant::LinkTrustsEqualEpoch,
    Plant::LinkTrustsListOfGroups,
    Plant::LinkIgnoresEpochs,
    Plant::LinkPositionsEarly,
    Plant::LinkPromotedWithLag,
    Plant::LinkRefusesAfterOneRound,
    Plant::MirrorTakesMarkers,
    Plant::MirroredAfterPromotion,
];

/// Mistakes that only runs with background work can show.
const OF_BACKGROUND: &[Plant] = &[
    Plant::BackupTakesOffsetsLast,
    Plant::RestoreForgetsKeys,
    Plant::BackupSkipsBatchAtEnd,
    Plant::BackupEndsAtOpenTransaction,
    Plant::BackupReusesOldSnapshot,
    Plant::BackupUsesCondemnedChunks,
    Plant::WebhookResumesAtEnd,
    Plant::WebhookTimeoutCounts,
    Plant::AlertRaisedAgain,
    Plant::SilentNodeClearsAlert,
    Plant::ImagesCollectedByOldState,
    Plant::ImageCollectedDuringImport,
    Plant::ImagesOfVmsNotNeeded,
    Plant::HolderNotFenced,
    Plant::FormerHolderStaysConnected,
    Plant::AuditRetriesUnderNewId,
    Plant::ConsoleSequenceSkipped,
    Plant::OffsetsWithoutTombstones,
    Plant::OnlyNewestKeyShared,
];

/// Plants a mistake in the product's code on this thread, until it is dropped.
pub struct Planted(());

impl Planted {
    /// Plants what lies in the code; a seam is asked for where it is.
    #[must_use]
    pub fn new(mistake: Option<Mistake>) -> Self {
        plant(match mistake {
            Some(Mistake::Code(it)) => Some(it),
            _ => None,
        });
        Planted(())
    }
}

impl Drop for Planted {
    fn drop(&mut self) {
        plant(None);
    }
}

impl SimConfig {
    /// Whether this seam is broken in this run.
    #[must_use]
    pub fn breaks(&self, seam: Seam) -> bool {
        self.plant == Some(Mistake::Seam(seam))
    }

    /// A run that the mistake ought not to survive, for one seed of many: as short, and with as few faults, as shows it
    /// soon. Every fault is allowed where that does no harm.
    #[must_use]
    pub fn with_mistake(mistake: Mistake, seed: u64) -> Self {
        if matches!(mistake, Mistake::Code(plant) if crate::scale::invariant_against(plant).is_some()) {
            return SimConfig { nodes: 30, scale: true, plant: Some(mistake), ..SimConfig::new(seed) };
        }
        let is_among = |plants: &[Plant]| matches!(mistake, Mistake::Code(plant) if plants.contains(&plant));
        let alone = |workloads: &[Workload], seconds, faults| {
            let cfg = SimConfig { seconds, faults, clients: Some(0), plant: Some(mistake), ..SimConfig::new(seed) };
            cfg.with(workloads.iter().copied())
        };
        let only = |faults: &[Fault]| FaultSet(faults.iter().copied().collect());
        let special = [
            (OF_LINKS, alone(&[Workload::Links], 30, only(&[Fault::Transfer]))),
            (
                &[Plant::LinkTrustsDeposedLeader],
                alone(&[Workload::Links], 30, only(&[Fault::Partition, Fault::Transfer])),
            ),
            (OF_BALANCE, SimConfig { nodes: 5, ..alone(&[Workload::Balance], 30, only(&[Fault::Transfer])) }),
            (
                &[Plant::PlannersIgnoreStore],
                SimConfig { nodes: 5, ..alone(&[Workload::Balance, Workload::Tiers], 20, only(&[Fault::Transfer])) },
            ),
            (
                &[Plant::TierTrustsDeposedLeader],
                alone(&[Workload::Tiers], 30, only(&[Fault::Partition, Fault::Transfer])),
            ),
            (OF_TIERS, alone(&[Workload::Tiers], 30, only(&[Fault::Transfer]))),
            (OF_CROWDING, SimConfig { nodes: 4, ..alone(&[Workload::Crowding], 3, only(&[Fault::Drift])) }),
            (&[Plant::SurvivorWaitsForRemoved], SimConfig { nodes: 2, ..alone(&[], 8, only(&[Fault::Destroy])) }),
            (&[Plant::LostMajorityNeverRevived], SimConfig { nodes: 5, ..alone(&[], 8, only(&[Fault::Destroy])) }),
            (
                &[Plant::LostOffsetsReused],
                SimConfig { nodes: 5, clients: Some(2), ..alone(&[], 8, only(&[Fault::Destroy])) },
            ),
            (
                &[Plant::RevivalForgetsLostPositions],
                SimConfig { nodes: 5, ..alone(&[Workload::Pipeline], 8, only(&[Fault::Destroy])) },
            ),
            (
                &[Plant::RecoveryTrustsCoordinators],
                alone(&[Workload::Pipeline, Workload::Recovery], 8, only(&[Fault::Transfer])),
            ),
            (&[Plant::MissingIndexNotRebuilt], SimConfig { clients: None, ..alone(&[], 8, only(&[Fault::LostFile])) }),
            // These bring their own outages.
            (
                &[Plant::DrainTakesSilenceAsFinal],
                SimConfig { nodes: 2, ..alone(&[Workload::Moves], 60, only(&[Fault::Drift])) },
            ),
            (OF_FAILOVER, alone(&[Workload::Failover], 24, only(&[Fault::Drift]))),
            (OF_MOVES, alone(&[Workload::Moves], 24, only(&[Fault::Drift]))),
            (OF_BATCH, alone(&[Workload::Jobs, Workload::Queue], 30, FaultSet::all())),
            (OF_VOLUMES, alone(&[Workload::Volumes], 15, faults_that_show(mistake))),
            (OF_SLEEP, alone(&[Workload::Sleep], 60, only(&[Fault::Transfer, Fault::Partition]))),
            (OF_APPS, alone(&[Workload::Apps], 30, only(&[Fault::Transfer]))),
        ];
        if let Some((_, cfg)) = special.into_iter().find(|(plants, _)| is_among(plants)) {
            return cfg;
        }
        if mistake == Mistake::Code(Plant::RepairAtStartOfSlot) {
            return SimConfig {
                seconds: 10,
                faults: FaultSet([Fault::Transfer].into()),
                rot: true,
                plant: Some(mistake),
                ..SimConfig::new(seed)
            };
        }
        if let Mistake::Code(plant) = mistake
            && OF_BACKGROUND.contains(&plant)
        {
            let faults = match plant {
                // A node must take long to read its state after a start.
                Plant::ImagesCollectedByOldState => vec![Fault::Kill, Fault::StuckDisk, Fault::SlowDisk],
                // An answer must be later than a whole attempt, because the core repeats lost requests by itself.
                Plant::AuditRetriesUnderNewId => vec![Fault::Pause, Fault::StuckDisk],
                // A node must fall silent after its alert was raised, and answer again while its disk is still full.
                Plant::SilentNodeClearsAlert => vec![Fault::Partition, Fault::Pause],
                _ => vec![Fault::Kill, Fault::Partition, Fault::Transfer],
            };
            let seconds = if plant == Plant::SilentNodeClearsAlert { 20 } else { 10 };
            let transactions = (plant == Plant::BackupEndsAtOpenTransaction).then_some(Workload::Transactions);
            return alone(&Workload::BACKGROUND, seconds, only(&faults)).with(transactions);
        }
        let transactions = is_among(&OF_APPLICATIONS);
        let nodes = match mistake {
            // There must be a choice.
            Mistake::Code(Plant::SuccessorsIgnored) => 5,
            // With others beside it, a leader's disk alone promises nothing that outlives the leader; and others refuse a
            // node that went back, often before it has read its log.
            Mistake::Code(
                Plant::AcksOneBeforeDurable | Plant::CampaignBeforeLogDurable | Plant::UnappliableSkipped,
            ) => 1,
            _ => 3,
        };
        let seconds = match mistake {
            // A leader must stand still for so long that it steps down, while its disk is stuck for even longer.
            Mistake::Code(Plant::CampaignBeforeLogDurable) => 60,
            // A group must have come to rest before its leader is cut off.
            Mistake::Code(Plant::RestWithoutQuorum) => 20,
            // A disk must be stuck for long after its node has handed over.
            Mistake::Code(Plant::StuckWaitersKept) => 20,
            // A put must be lost, and whoever asked for it must hang up within the second after which it is sent again.
            Mistake::Code(Plant::UndoneBeforeDone) => 20,
            // A new classic group waits three seconds for members.
            _ if transactions => 12,
            _ => 8,
        };
        let compaction = is_among(&OF_COMPACTION);
        // Whatever clients do is written down in `muster.events`, the group that everybody has.
        let clients = match mistake {
            Mistake::Code(Plant::MembersCommitNotSaved | Plant::MembersNotTold) => Some(0),
            // These need many seeds, which few clients make cheap.
            Mistake::Code(Plant::UncertainNotRewritten) => Some(1),
            Mistake::Code(Plant::UnknownReplicaRemoved) => Some(2),
            _ if compaction => Some(0),
            // Some must read through one node at the same time.
            Mistake::Code(Plant::ReadsShareAnOlderForward | Plant::ReadsShareAnOlderRound) => Some(24),
            _ if transactions => Some(0),
            _ => None,
        };
        let workloads = [
            compaction.then_some(Workload::Compaction),
            is_among(&[Plant::UndoneBeforeDone]).then_some(Workload::Locks),
            transactions.then_some(Workload::Transactions),
        ];
        SimConfig {
            seconds,
            nodes,
            faults: faults_that_show(mistake),
            clients,
            workloads: workloads.into_iter().flatten().collect(),
            plant: Some(mistake),
            ..SimConfig::new(seed)
        }
    }
}

/// What is to go wrong beside a mistake, so that it shows soon.
fn faults_that_show(mistake: Mistake) -> FaultSet {
    let some = |faults: &[Fault]| FaultSet(faults.iter().copied().collect());
    match mistake {
        Mistake::Seam(Seam::RaisedTerms) => FaultSet::none(),
        // What is on its way must take its time.
        Mistake::Code(Plant::ReadsShareAnOlderForward | Plant::ReadsShareAnOlderRound) => some(&[Fault::Delay]),
        // Nothing is lost: that answers do not fit each other is all that shows it.
        Mistake::Code(Plant::CommandsAnsweredBeforeCommit | Plant::ReadsNotShown) => FaultSet::none(),
        // A write must be under way at the kill, and what it overwrites must be read after the next one.
        Mistake::Seam(Seam::LateWriteNotAwaited) => some(&[Fault::Kill, Fault::SlowDisk]),
        Mistake::Seam(Seam::ForgedVotes) => some(&[Fault::Delay, Fault::Crash]),
        // Stale only while a leader that lost the others does not know it yet.
        Mistake::Code(Plant::ReadsTrustLease) => some(&[Fault::Partition, Fault::Flap, Fault::Moment]),
        // Nothing else may be the reason to step down.
        Mistake::Code(Plant::PauseUnnoticed) => some(&[Fault::Pause]),
        // What a disk did not write must be missed.
        Mistake::Code(Plant::WriteErrorsIgnored) => some(&[Fault::BrokenDisk, Fault::Crash, Fault::PowerLoss]),
        // What was answered must be lost with what the disk had not written.
        Mistake::Code(Plant::AcksOneBeforeDurable) => some(&[Fault::Crash, Fault::PowerLoss, Fault::SlowDisk]),
        // A node must go back soon after the version rose.
        Mistake::Code(Plant::UnappliableSkipped) => some(&[Fault::Upgrade]),
        // A leader must be alone for long, and nothing else may wake its group.
        Mistake::Code(Plant::RestWithoutQuorum) => some(&[Fault::Partition]),
        // Nothing else may keep the others from taking over.
        Mistake::Code(Plant::StuckDiskIgnored | Plant::StuckWaitersKept) => some(&[Fault::StuckDisk]),
        // What was read back must be old, and what was written must be torn.
        Mistake::Code(Plant::SegmentReusedEarly | Plant::OldLivesAccepted | Plant::TornFramesAccepted) => {
            some(&[Fault::Crash, Fault::PowerLoss, Fault::SlowDisk])
        }
        Mistake::Code(Plant::DamagedReadPassed) => some(&[Fault::BitRot]),
        // A put that goes with its node needs nobody to leave.
        Mistake::Code(Plant::UndoneBeforeDone) => some(&[Fault::Loss]),
        Mistake::Code(Plant::RequestNamesReused) => some(&[Fault::Kill, Fault::Crash, Fault::Delay]),
        // A member must be away while another joins, and whoever knows both must stop leading.
        Mistake::Code(Plant::MembersNotTold) => some(&[Fault::Crash, Fault::Kill, Fault::Join, Fault::Transfer]),
        // The answer to a joiner must be lost.
        Mistake::Code(Plant::AdmittedTwice) => some(&[Fault::Join, Fault::Partition]),
        // A machine must be lost, and come back.
        Mistake::Code(Plant::ImpostorsAdmitted) => some(&[Fault::Destroy, Fault::Intruder]),
        Mistake::Code(Plant::ExpiredTokensTaken) => some(&[Fault::Intruder]),
        Mistake::Code(Plant::SpeculateThoughRefused) => some(&[Fault::Transfer, Fault::Crash]),
        // A group must have grown, and its first node must be gone for good with the same power loss that makes the
        // others forget, before anybody was elected or anything was written since.
        Mistake::Code(Plant::MembersCommitNotSaved) => some(&[Fault::BitRot]),
        // Where others vote, their answers come after the log is durable. Where nobody else does, the last write must end
        // just when a campaign is due, so that both are taken in at once.
        Mistake::Code(Plant::CampaignBeforeLogDurable) => some(&[Fault::Pause, Fault::StuckDisk, Fault::Busy]),
        Mistake::Code(Plant::DamagedCheckpointTaken) => some(&[Fault::Damage, Fault::Crash, Fault::Join]),
        // Somebody must be gone for good while somebody else is to go.
        Mistake::Code(Plant::VotersDroppedTooEarly) => some(&[Fault::Leave, Fault::Destroy, Fault::Crash]),
        Mistake::Code(Plant::LearnersPromotedAtOnce) => some(&[Fault::Leave, Fault::Destroy, Fault::Partition]),
        // Somebody must come for whoever goes.
        Mistake::Code(Plant::VotersDroppedFirst | Plant::SuccessorsIgnored) => some(&[Fault::Replace]),
        // A killed process must leave a write in the page cache, and the power must fail after the next start.
        Mistake::Code(Plant::UncertainNotRewritten) => some(&[Fault::Kill, Fault::PowerLoss, Fault::StuckDisk]),
        // A node must start with tables that are older than its replicas.
        Mistake::Code(Plant::UnknownReplicaRemoved) => some(&[Fault::Kill, Fault::PowerLoss, Fault::SlowDisk]),
        Mistake::Code(Plant::StaleTablesActedOn) => some(&[Fault::Crash, Fault::Moment, Fault::Partition]),
        Mistake::Code(Plant::VersionNotAwaited | Plant::CommandsNotGated) => some(&[Fault::Upgrade, Fault::Kill]),
        // A leader refuses entries while it hands over.
        Mistake::Code(Plant::RefusedMarkerCounts) => some(&[Fault::Transfer]),
        // A coordinator must be replaced without knowing it.
        Mistake::Code(Plant::CoordinatorAnswersUnconfirmed) => some(&[Fault::Transfer]),
        Mistake::Code(Plant::LogEndNotChecked) => some(&[Fault::LostFile]),
        Mistake::Code(Plant::OwnClockTrusted) => some(&[Fault::WrongClock]),
        // A cluster whose nodes are upgraded one after the other refuses for a while what others are found by; where
        // checkpoints do not come through, nobody takes one; a busy machine takes much in at once, with few moments
        // in between; a node whose disk is broken is not there; one machine more is one more that has what others
        // lose; and what intruders ask for moves all else.
        _ => FaultSet(FaultSet::all().0.into_iter().filter(|fault| !crate::schedule::APART.contains(fault)).collect()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_mistake_has_a_name_of_its_own_and_is_found_by_it() {
        let names: BTreeSet<&str> = Mistake::all().map(Mistake::name).collect();
        assert_eq!(names.len(), Mistake::all().count());
        for mistake in Mistake::all() {
            assert_eq!(mistake.name().parse(), Ok(mistake));
            assert!(mistake.meaning().ends_with('.'), "{mistake} means something");
        }
        assert!("no-such".parse::<Mistake>().expect_err("unknown").contains("lying-disk"));
    }
}
