//! Mistakes that can be planted in the product's own code, to prove that the checkers would find them.

use std::cell::Cell;

use super::ENABLED;

super::table! {
    /// A broken rule. Each variant stands in the code that keeps the rule, and nowhere else.
    Plant {
        TermNeedNotBeDurable "term-need-not-be-durable"
            "A leader sends messages before its term and vote are on disk.",
        VoteNotAwaited "vote-not-awaited"
            "A replica leads, and sends messages, before its term and vote are on disk, as the `raft` crate would by itself.",
        ForgetPersistedMessages "forget-persisted-messages"
            "Messages that wait for the disk are never sent: no votes, no acknowledgements.",
        AcknowledgeBeforeDurable "acknowledge-before-durable"
            "Followers acknowledge entries and votes before they are on disk.",
        LeadBeforeDurable "lead-before-durable"
            "A new leader is announced before its term is on disk.",
        SameTimeouts "same-timeouts"
            "All replicas use the same election timeout.",
        ReplayMissedTicks "replay-missed-ticks"
            "After a pause, missed ticks are made up for in a burst.",
        PauseUnnoticed "pause-unnoticed"
            "A leader continues to lead after a pause longer than an election timeout.",
        ForwardsCarriedOutTwice "forwards-carried-out-twice"
            "A forwarded request is executed again for each copy that arrives.",

        // ---- multiraft ----
        VoteNotSaved "vote-not-saved"
            "The term is written to disk without the vote.",
        VoteTwice "vote-twice"
            "A replica votes more than once per term.",
        PreVoteOff "pre-vote-off"
            "A replica that hears nobody campaigns, and raises its term each time.",
        CheckQuorumOff "check-quorum-off"
            "A leader that hears nobody continues to lead.",
        CampaignBeforeLogDurable "campaign-before-log-durable"
            "A replica campaigns with entries that are not on its disk yet.",
        LeaderCountsUndurable "leader-counts-undurable"
            "A leader counts itself for an entry that is not on its disk yet.",
        ConflictingSuffixKept "conflicting-suffix-kept"
            "Entries that contradict the leader's remain in the log.",
        MembersCommitNotSaved "members-commit-not-saved"
            "A committed membership change is recorded only with the next write, which may never come.",
        JointLeftAtOnce "joint-left-at-once"
            "A membership change takes effect without a joint configuration.",
        ReadsTrustLease "reads-trust-lease"
            "A read point is granted without asking a quorum.",
        ClaimsNotBelieved "claims-not-believed"
            "Followers of a resting leader ignore its node's gossip and campaign.",
        RestWithoutQuorum "rest-without-quorum"
            "A resting leader does not check whether it hears a quorum.",

        // ---- journal ----
        FramesNotSynced "frames-not-synced"
            "A round counts as durable when it is written, before it is synced.",
        LogEndNotChecked "log-end-not-checked"
            "A node starts although its log ends before what it had confirmed.",
        CheckpointNotSynced "checkpoint-not-synced"
            "A checkpoint file gets its final name before it is synced.",
        OldCheckpointRemovedEarly "old-checkpoint-removed-early"
            "A checkpoint is deleted before the position of the next one is on disk.",
        ArchiveLosesEntry "archive-loses-entry"
            "An entry is missing in a segment of the archive.",
        AmendmentNotSynced "amendment-not-synced"
            "The log records an amendment to a checkpoint before that is synced.",
        ArchiveNotSynced "archive-not-synced"
            "The log forgets entries before their segment in the archive is synced.",
        KeptSegmentRecycled "kept-segment-recycled"
            "The log recycles a segment although the archive has it under a second name.",
        IndexedBeforeLinked "indexed-before-linked"
            "A checkpoint names a segment of the log before that has its second name.",
        KeptFreedBeforeLoaded "kept-freed-before-loaded"
            "A starting node frees kept segments before it has loaded the checkpoints that name them.",
        TrimForgetsOwner "trim-forgets-owner"
            "A kept segment is trimmed to the entries of only one of its partitions.",
        RunsSpanOtherGroups "runs-span-other-groups"
            "Trimming leaves the entries of other groups that lie between those of a partition.",
        RepairAtStartOfSlot "repair-at-start-of-slot"
            "A repaired record is written over the first record of its slot.",
        DamagedReadPassed "damaged-read-passed"
            "The check beside the core calls everything sound that the disk returns.",
        ArchiveForgetsSegment "archive-forgets-segment"
            "A partition's checkpoint does not name the newest segment in its archive.",
        CompactionDropsQuietKeys "compaction-drops-quiet-keys"
            "Compaction keeps only the keys that were written since its last round.",
        CompactionSkipsKeys "compaction-skips-keys"
            "Records whose keys found no room in a round of compaction count as compacted.",
        CompactionCountsAborted "compaction-counts-aborted"
            "A record of an aborted transaction replaces the older ones of its key.",
        CompactionPassesUndecided "compaction-passes-undecided"
            "Compaction goes beyond the last stable offset.",
        AbortsOutliveMarkers "aborts-outlive-markers"
            "Consumers are told of aborted transactions whose markers compaction has removed.",
        TombstoneRemovedAtOnce "tombstone-removed-at-once"
            "A tombstone goes in the round that first meets it.",
        CompactedNotSynced "compacted-not-synced"
            "Compacted segments are not synced.",
        ReplacedSegmentsRemovedEarly "replaced-segments-removed-early"
            "Segments that compaction has replaced are removed while a checkpoint names them.",
        PulledRecordsLoseBatch "pulled-records-lose-batch"
            "A replica that fetches compacted records leaves out the first batch of each part.",
        ArchiveSeekSkips "archive-seek-skips"
            "A look-up by offset in the archive gives the batch after the one that was asked for.",
        LateEntryTakenForRetry "late-entry-taken-for-retry"
            "What an old leader left is taken for the retry of what the new one refused before it applied that.",
        DeletesOneMore "deletes-one-more"
            "Retention deletes one record more than it should.",
        OwnClockTrusted "own-clock-trusted"
            "A node deletes by its own clock, whatever the others show.",
        ArchiveForgetsTerms "archive-forgets-terms"
            "A restarted replica takes all archived entries for those of the first term.",
        ArchiveForgetsMembers "archive-forgets-members"
            "A restarted replica does not know the changes of members in its archive.",
        ArchiveForgetsProducers "archive-forgets-producers"
            "A restarted replica does not know the producers of archived records.",
        LateWriteOpensTransaction "late-write-opens-transaction"
            "The permission to write in a transaction outlives the transaction's marker.",
        MarkersEndNextTransaction "markers-end-next-transaction"
            "The end of a transaction, told again, ends the producer's next one.",
        RefusedMarkerCounts "refused-marker-counts"
            "A marker counts as written although the coordinator of groups refused it.",
        CoordinatorAnswersUnconfirmed "coordinator-answers-unconfirmed"
            "A coordinator answers from its state without a quorum's confirmation that it still leads.",
        TransactionsNotResumed "transactions-not-resumed"
            "A new coordinator neither times out nor completes its predecessor's transactions.",
        EndedAfterFirstMarker "ended-after-first-marker"
            "A transaction is complete once one of its partitions has the marker.",
        FencedProducerEnds "fenced-producer-ends"
            "A producer of an earlier epoch can end the present transaction.",
        StableOffsetOfNewest "stable-offset-of-newest"
            "The last stable offset is that of the newest open transaction, not the oldest.",
        AbortedSearchStopsEarly "aborted-search-stops-early"
            "A fetch is not told of aborted transactions behind the first one that ends after its records.",
        AbortedOffsetsCount "aborted-offsets-count"
            "Offsets that were committed in a transaction count even if it is aborted.",
        UndecidedOffsetsHidden "undecided-offsets-hidden"
            "A consumer that asks for stable offsets is not told to wait for open transactions.",
        FormerMembersCommit "former-members-commit"
            "Offsets are accepted from members that a classic group has removed, or of an earlier generation.",
        AssignedBeforeRevoked "assigned-before-revoked"
            "A member gets a partition before its former owner has given it up (KIP-848).",
        CheckpointLosesOffsets "checkpoint-loses-offsets"
            "A coordinator that starts from a checkpoint has no committed offsets.",
        ArchiveNotAnnounced "archive-not-announced"
            "After a restart, readers are not told which records are in the archive.",
        SegmentReusedEarly "segment-reused-early"
            "A segment is reused before it is recorded on disk that nothing needs it.",
        SegmentHeadForgetsVotes "segment-head-forgets-votes"
            "The replica states at the beginning of a segment lack the votes.",
        OldLivesAccepted "old-lives-accepted"
            "Old records in a recycled segment are accepted as new ones.",
        TornFramesAccepted "torn-frames-accepted"
            "Checksums of records and frames are not verified.",
        UncertainNotRewritten "uncertain-not-rewritten"
            "Recovery does not rewrite frames that may not be on disk yet.",
        WriteErrorsIgnored "write-errors-ignored"
            "A failed write counts as durable.",

        // ---- stream ----
        SpeculationKept "speculation-kept"
            "Assigned but uncommitted offsets survive the end of a leadership.",
        InFlightSequencesIgnored "in-flight-sequences-ignored"
            "A producer's sequence is compared with applied batches only, not with those under way.",
        ProducersOnLeaderOnly "producers-on-leader-only"
            "Only the leader remembers what idempotent producers wrote.",

        // ---- metadata and compute ----
        SnapshotMissesSessions "snapshot-misses-sessions"
            "A checkpoint of `__meta` lacks a table.",
        CommandsRepeated "commands-repeated"
            "A repeated command of a session is applied again.",
        AdmittedTwice "admitted-twice"
            "A node that repeats its request to join becomes a second node.",
        ImpostorsAdmitted "impostors-admitted"
            "A node with a member's key is accepted as that member even if its data is gone.",
        ExpiredTokensTaken "expired-tokens-taken"
            "Join tokens never expire.",
        OnceForgotten "once-forgotten"
            "A command under an Idempotency-Key is applied again if another process sends it.",
        KeyExpectationIgnored "key-expectation-ignored"
            "A conditional write of a key ignores its condition.",
        HistoryNotInSnapshot "history-not-in-snapshot"
            "A checkpoint of `__meta` lacks the history of keys, so watchers miss changes.",
        StaleReportAccepted "stale-report-accepted"
            "A VM's report is accepted under any epoch and incarnation.",
        VmLeaseFromArrival "vm-lease-from-arrival"
            "A node counts a VM's lease from the answer's arrival, not from its request.",
        VmLeaseNotAwaited "vm-lease-not-awaited"
            "A new leader does not wait out the leases that its predecessor may have granted.",
        VmLeaseOfOldEpoch "vm-lease-of-old-epoch"
            "A lease is renewed for a node that no longer has the VM.",
        VmLeaseRenewedWhileExpiring "vm-lease-renewed-while-expiring"
            "A VM's lease is renewed although its expiry is proposed.",
        VmLeaseNeverExpires "vm-lease-never-expires"
            "The VMs of a silent node wait for it.",
        VmStartedWithoutLease "vm-started-without-lease"
            "A guest has no deadline until its first renewal.",
        UnfencedVmExpires "unfenced-vm-expires"
            "A guest that began without a lease fails over before its node has confirmed a deadline.",
        RemovalSkipsVmLease "removal-skips-vm-lease"
            "The VMs of a node that is declared dead move before their leases have expired.",
        AbortedMoveCommitted "aborted-move-committed"
            "A move is committed although it was aborted before.",
        MoveResumedUndecided "move-resumed-undecided"
            "A source that has restarted lets its halted guest run before the move is decided.",
        MoveFilesRemovedUndecided "move-files-removed-undecided"
            "A target that has restarted removes its copy before the move is decided.",
        MovedGuestWithoutLease "moved-guest-without-lease"
            "A target lets a guest run before it has a lease for it.",
        MoveOutlastsItsHosts "move-outlasts-its-hosts"
            "The leader never aborts the move of a host that has fallen silent.",
        MoveLeavesVolumes "move-leaves-volumes"
            "The local volumes of a guest that has moved still count as being on its source.",
        StaleConsoleAccepted "stale-console-accepted"
            "A console takes lines of an earlier epoch after those of a later one.",
        StaleGuestCommandApplied "stale-guest-command-applied"
            "The command of a guest is applied although its VM was replaced.",
        StaleGuestWriteAccepted "stale-guest-write-accepted"
            "A leader takes the records and offsets of a guest although its VM was replaced.",
        GuestsJudgedByOldTables "guests-judged-by-old-tables"
            "A leader checks a guest's epoch without a read barrier.",
        OldReplicaRetiredEarly "old-replica-retired-early"
            "A roll-out retires an old replica before its replacement is ready.",
        ReplicaNotDrained "replica-not-drained"
            "A node reports a replica as drained while it has connections.",
        WakeLost "wake-lost"
            "A node asks only once for the wake of an app whose client waits.",
        SilentNodeCountsAsIdle "silent-node-counts-as-idle"
            "A node that does not report its clients counts as having none.",
        SleeperHasNoOffset "sleeper-has-no-offset"
            "A record wakes an app whose consumer group has no offset before it.",
        ImagesOfRevisionsNotNeeded "images-of-revisions-not-needed"
            "The images and folders of a revision without replicas are removed.",
        FailedRevisionKept "failed-revision-kept"
            "A revision that does not become ready is not rolled back.",
        TickRepeated "tick-repeated"
            "A new leader starts the latest tick of a schedule again.",
        ReplacedRunsUnnamed "replaced-runs-unnamed"
            "A job whose runs are all replaced by the next counts as healthy.",
        StaleAttemptAccepted "stale-attempt-accepted"
            "The result of an attempt counts although its VM was already taken from it.",
        JobOffsetOutsideTransaction "job-offset-outside-transaction"
            "A job commits the offset of its input apart from its results.",
        ShareAcknowledgedEarly "share-acknowledged-early"
            "A share group confirms an acknowledgement before it is replicated.",
        ShareLockIgnored "share-lock-ignored"
            "A share group delivers a record that another member has locked.",
        ShareMissesInSilence "share-misses-in-silence"
            "A share group skips deleted records without noting them.",
        ReplicaEvicted "replica-evicted"
            "Draining a node stops its replicas like other VMs.",
        ChallengeNotReplicated "challenge-not-replicated"
            "The authority is asked to check a challenge that the nodes do not have.",

        // ---- engine ----
        LeadBeforeNoop "lead-before-noop"
            "A new leader assigns offsets before it has applied its predecessors' entries.",
        SpeculateThoughRefused "speculate-though-refused"
            "Offsets advance although Raft refused the proposal.",
        AnsweredBeforeCommit "answered-before-commit"
            "Producers are answered when their batch is proposed.",
        CommandsAnsweredBeforeCommit "commands-answered-before-commit"
            "Commands are answered when they are proposed, with the result they would have at that moment.",
        AcksOneBeforeDurable "acks-one-before-durable"
            "With acks=1, a producer is answered before the batch is on the leader's disk.",
        ReplacedEntryAnswered "replaced-entry-answered"
            "A request that waits for an index succeeds even if another entry took its place.",
        PlainProduceRepeated "plain-produce-repeated"
            "A produce request without sequence numbers is repeated although it may have succeeded.",
        AnsweredBeforeApplied "answered-before-applied"
            "A node passes on an answer before it has applied the change itself.",
        ReadsNotShown "reads-not-shown"
            "A read is answered before the keys that it must see are visible.",
        UndoneBeforeDone "undone-before-done"
            "A waiter leaves the queue for a lock while the write of its place is still under way.",
        RequestNamesReused "request-names-reused"
            "A restarted process reuses the request ids of the previous one.",
        MembershipLostOnRestart "membership-lost-on-restart"
            "A restarted replica has the members of its checkpoint, without later changes.",
        CheckpointIndexTooHigh "checkpoint-index-too-high"
            "A checkpoint claims one entry more than it contains.",
        DamagedCheckpointTaken "damaged-checkpoint-taken"
            "The checksum of a transferred checkpoint is not verified.",
        AppliedAgainAtRestart "applied-again-at-restart"
            "After a restart, the last applied entry is applied again.",
        JoinerFormsItsOwn "joiner-forms-its-own"
            "A joining node starts as the only voter of a cluster of its own.",
        UnknownReplicaRemoved "unknown-replica-removed"
            "A replica that the table does not list yet is removed, and created again without its memory.",
        StaleTablesActedOn "stale-tables-acted-on"
            "A restarted node acts on its stored VM records before it knows that they are current.",
        LocalClockInApply "local-clock-in-apply"
            "Applying a command reads the node's own clock.",
        UnappliableSkipped "unappliable-skipped"
            "An entry of `__meta` that cannot be applied is skipped.",
        OutboxUnnumbered "outbox-unnumbered"
            "Events are published without sequence numbers, so a new leader may publish them again.",
        OutboxIgnoresFailures "outbox-ignores-failures"
            "An event counts as published although that failed.",
        ReasonsRepeated "reasons-repeated"
            "The reason why a VM is waiting is written again although it has not changed.",
        OlderLeaderBelieved "older-leader-believed"
            "A node believes in an earlier leader although it knows a later one.",
        LearnersPromotedAtOnce "learners-promoted-at-once"
            "Replicas become voters before they have caught up.",
        VotersDroppedTooEarly "voters-dropped-too-early"
            "A voter is removed although too few of the remaining ones are reachable.",
        VotersDroppedFirst "voters-dropped-first"
            "A voter is removed before its replacement votes.",
        SuccessorsIgnored "successors-ignored"
            "Replicas of a replaced node are created anywhere, not on its successor.",
        MembersNotTold "members-not-told"
            "A node that is behind learns of new members only from the leader, which may be one of them.",
        FullMeshAtAnySize "full-mesh-at-any-size"
            "In a large cluster too, every node dials every other, gossips to it, and retries without backing off.",
        LeadersNotRelayed "leaders-not-relayed"
            "Voters do not tell the nodes of a large cluster who leads the partitions of others.",
        BeatsNotHeld "beats-not-held"
            "In a large cluster too, each heartbeat of a partition leaves at its own moment.",
        NoGraceWhileJoining "no-grace-while-joining"
            "The election timeout of `__meta` stays as short while dozens of nodes join.",
        HandedToSlowDisks "handed-to-slow-disks"
            "In a large cluster too, a leader with a slow disk hands over to voters whose disks are as slow.",
        LeasesNotRenewed "leases-not-renewed"
            "A lease renewal is granted but not recorded.",
        ReadsShareAnOlderRound "reads-share-an-older-round"
            "A read uses a quorum round that began before the read arrived.",
        ReadsShareAnOlderForward "reads-share-an-older-forward"
            "A read uses an answer that was requested from the leader before the read arrived.",
        LeadersNotReturned "leaders-not-returned"
            "Leadership never returns to a partition's first replica.",
        StuckDiskIgnored "stuck-disk-ignored"
            "A leader with a stuck disk continues to lead.",
        StuckWaitersKept "stuck-waiters-kept"
            "Requests at a former leader with a stuck disk are not answered until the disk recovers.",
        VersionNotAwaited "version-not-awaited"
            "The cluster version rises before all members support it.",
        CommandsNotGated "commands-not-gated"
            "Commands are proposed before all members can read them.",
        BackupSkipsBatchAtEnd "backup-skips-batch-at-end"
            "A backup skips the batch behind its end, takes the next one for a gap of compaction, and goes on.",
        BackupEndsAtOpenTransaction "backup-ends-at-open-transaction"
            "A backup leaves out the committed records behind an open transaction.",
        BackupTakesOffsetsLast "backup-takes-offsets-last"
            "A backup reads the offsets of consumer groups after the records.",
        RestoreForgetsKeys "restore-forgets-keys"
            "A restore of a whole cluster leaves out its keys.",
        BackupUsesCondemnedChunks "backup-uses-condemned-chunks"
            "A backup relies on chunks that an interrupted deletion may still hit.",
        LinkForgetsLostPositions "link-forgets-lost-positions"
            "A link does not copy which groups have lost their positions in a recovery of its source.",
        LinkTrustsListOfGroups "link-trusts-list-of-groups"
            "A link is promoted without the groups of a coordinator that has no leader at its source.",
        BackupReusesOldSnapshot "backup-reuses-old-snapshot"
            "A backup saves a volume from the snapshot that an earlier backup left behind.",
        LinkCopiesAborted "link-copies-aborted"
            "A link copies the records of aborted transactions.",
        LinkIgnoresEpochs "link-ignores-epochs"
            "A link continues with a leader of its source that has lost records.",
        LinkPositionsEarly "link-positions-early"
            "A link copies a group's position before the records below it.",
        LinkPromotedWithLag "link-promoted-with-lag"
            "A link is promoted before its last records are copied.",
        LinkRefusesAfterOneRound "link-refuses-after-one-round"
            "A promotion is refused after its first round, if that was slow.",
        LinkTrustsCompactedEnd "link-trusts-compacted-end"
            "A link compares nothing if the source has compacted the last copied records away.",
        LinkTrustsEqualEpoch "link-trusts-equal-epoch"
            "A link does not compare its last records with a source that may have gone back in time.",
        LinkMissesNewPartition "link-misses-new-partition"
            "Records that a new partition loses before the link reads it are not named.",
        LinkDropsShareGroups "link-drops-share-groups"
            "The positions of share groups are not copied.",
        LinkIgnoresRefusedPositions "link-ignores-refused-positions"
            "A link is promoted although a group with members here lacks its positions.",
        ClustersShareProducerIds "clusters-share-producer-ids"
            "A standby hands out the same producer ids as its source.",
        MirrorTakesMarkers "mirror-takes-markers"
            "The end of a local transaction takes an offset of a mirror.",
        MirroredAfterPromotion "mirrored-after-promotion"
            "A promoted partition still takes a link's records.",
        BalanceIgnoresZones "balance-ignores-zones"
            "The balancer moves a replica into a zone that has one.",
        BalanceMovesAssigned "balance-moves-assigned"
            "The balancer moves what an operator has assigned.",
        BalanceTrustsReports "balance-trusts-reports"
            "The balancer counts replicas where old reports have them.",
        BalanceWithoutThreshold "balance-without-threshold"
            "The balancer moves replicas for any gain, however small.",
        TierCommitsFailedUpload "tier-commits-failed-upload"
            "An object is listed although its upload has failed.",
        TierCountsBytesTwice "tier-counts-bytes-twice"
            "Retention counts both the local and the uploaded copy of records.",
        TierKeepsOrphans "tier-keeps-orphans"
            "Objects that were never listed stay in the store.",
        TierOffloadsEarly "tier-offloads-early"
            "Local records are deleted before their upload is committed.",
        TierOffloadsUnseen "tier-offloads-unseen"
            "Local records are deleted without a look at their objects.",
        TierTakesNewerForOrphans "tier-takes-newer-for-orphans"
            "An old copy of a node uploads and deletes beside the objects of the original.",
        TierTrustsDeposedLeader "tier-trusts-deposed-leader"
            "A deposed leader takes its successor's objects for proof that the cluster is an old copy.",
        LinkTrustsDeposedLeader "link-trusts-deposed-leader"
            "A deposed leader of a mirror reports records as missed that its successor has copied.",
        BackupEndsAtLostObject "backup-ends-at-lost-object"
            "A backup saves nothing if the store has lost one object of a tier.",
        UnusedStoreKept "unused-store-kept"
            "A store without objects cannot be replaced while a topic is tiered.",
        TierSharesFolders "tier-shares-folders"
            "Clusters with the same store use the same folders.",
        TierTakesStaleUpload "tier-takes-stale-upload"
            "An object is listed although it does not continue the list.",
        WebhookResumesAtEnd "webhook-resumes-at-end"
            "A new leader sends a webhook only the events from now on.",
        WebhookTimeoutCounts "webhook-timeout-counts"
            "An event counts as delivered although the receiver did not answer.",
        AlertRaisedAgain "alert-raised-again"
            "An alert is announced again although it is raised already.",
        SilentNodeClearsAlert "silent-node-clears-alert"
            "An alert is cleared while the node that reported it does not answer.",
        ImagesCollectedByOldState "images-collected-by-old-state"
            "A node removes the images that its own, old copy of the state does not need.",
        ImageCollectedDuringImport "image-collected-during-import"
            "A node removes a new image file before the cluster has given it a name.",
        ImagesOfVmsNotNeeded "images-of-vms-not-needed"
            "An image is removed with its name, although a VM boots it.",
        HolderNotFenced "holder-not-fenced"
            "A node acts on an Erlang cluster without checking that it is still the holder.",
        FormerHolderStaysConnected "former-holder-stays-connected"
            "A node keeps its connections to an Erlang cluster that has moved.",
        AuditRetriesUnderNewId "audit-retries-under-new-id"
            "A batch of audit entries whose answer was lost is sent again under a new producer id.",
        ConsoleSequenceSkipped "console-sequence-skipped"
            "A console's producer skips a sequence after each batch.",
        OffsetsWithoutTombstones "offsets-without-tombstones"
            "The offsets of a deleted topic stay in __consumer_offsets.",
        OnlyNewestKeyShared "only-newest-key-shared"
            "A member gets only the newest of the cluster's keys.",
        BlocksAnsweredEarly "blocks-answered-early"
            "A write to a volume is answered when it is proposed.",
        LogReleasedBeforeSync "log-released-before-sync"
            "A volume's log is released before its image is synced.",
        LateDuplicateWritten "late-duplicate-written"
            "A write to a volume that arrives twice is applied twice.",
        MixedCopyInstalled "mixed-copy-installed"
            "A replica of a volume counts as caught up before its last extent has arrived.",
        DiscardNotInTable "discard-not-in-table"
            "A discard does not mark its extent as changed.",
        ReplacedAttachmentServed "replaced-attachment-served"
            "A guest can use a volume that a later one has attached.",
        AilingReplicaKept "ailing-replica-kept"
            "A volume keeps a replica whose disk is full, although another node has room.",
        FailedReplicaRetiredUnseen "failed-replica-retired-unseen"
            "A volume gives up a replica whose files have failed, although the others have failed too.",
        FullMajorityDropsWrites "full-majority-drops-writes"
            "A volume's full followers drop the writes that stand before a new guest's attachment.",
        SpareRetiredUnseen "spare-retired-unseen"
            "A volume gives up a sound replica without a look at those that stay.",
        TierOffloadsAltered "tier-offloads-altered"
            "Local records go although their blocks in the store are altered.",
        TierForgetsIdFile "tier-forgets-id-file"
            "A store that has lost the file with its id stays unreadable.",
        TierCopyForgottenWithTopic "tier-copy-forgotten-with-topic"
            "An old copy of a cluster deletes the original's objects when it deletes their topic.",
        LostMajorityNeverRevived "lost-majority-never-revived"
            "A group that has lost two of three voters stays down, although the operator accepts the loss.",
        LostOffsetsReused "lost-offsets-reused"
            "After a revival, new records take offsets that a group has already passed.",
        RevivalForgetsLostPositions "revival-forgets-lost-positions"
            "After a revival of their coordinator, groups that have lost their positions count as new ones.",
        RecoveryTrustsCoordinators "recovery-trusts-coordinators"
            "A recovery takes the survivor's replicas of coordinators for complete.",
        PlannersIgnoreStore "planners-ignore-store"
            "The balancer gives a tiered partition to a node that lacks the store.",
        CopyIgnoresRoom "copy-ignores-room"
            "A snapshot for a backup is made although its nodes have no room for it.",
        PlacementIgnoresConditions "placement-ignores-conditions"
            "Replicas go to nodes whose disks are full, or that lack the store.",
        SurvivorWaitsForRemoved "survivor-waits-for-removed"
            "One of two voters waits for the other, although that has been removed as dead.",
        DrainTakesSilenceAsFinal "drain-takes-silence-as-final"
            "A drain switches a guest off because the only target is restarting.",
        ReplicasLeaveBeforeGuests "replicas-leave-before-guests"
            "When all hosts shut down, replicas of a volume stop before its guest has written out its data.",
        MissingIndexNotRebuilt "missing-index-not-rebuilt"
            "Records in pinned segments are given up because the file with their index is missing.",
        ReserveNeverLent "reserve-never-lent"
            "A volume that has filled its hosts takes no write, so its guest cannot delete anything.",
        SnapshotPlacedApart "snapshot-placed-apart"
            "A snapshot goes to other nodes than its volume.",
        StalledGuestMoved "stalled-guest-moved"
            "A guest begins to move while its writes wait for space.",
        OutdatedImageOpened "outdated-image-opened"
            "A replica takes an older copy of its files for the current one.",
        BlocksNotVerified "blocks-not-verified"
            "The checksum of a volume's block is not compared.",
    }
}

thread_local! {
    static PLANTED: Cell<Option<Plant>> = const { Cell::new(None) };
}

/// Whether the code that asks shall break its rule. In a release build it never does.
#[must_use]
#[inline(always)]
pub fn planted(plant: Plant) -> bool {
    ENABLED && is_planted(plant)
}

fn is_planted(plant: Plant) -> bool {
    PLANTED.get() == Some(plant)
}

/// Plants a mistake on this thread in the place of the one before, or none.
///
/// # Panics
/// If a mistake is planted in a release build, where it would have no effect.
pub fn plant(plant: Option<Plant>) {
    assert!(ENABLED || plant.is_none(), "a release build has no planted mistakes: use `cargo sim`");
    PLANTED.set(plant);
}

/// Runs `run` with a mistake planted, and without it afterwards, even if `run` panics.
pub fn with_plant<T>(it: Plant, run: impl FnOnce() -> T) -> T {
    struct Unplant;
    impl Drop for Unplant {
        fn drop(&mut self) {
            plant(None);
        }
    }
    plant(Some(it));
    let _unplant = Unplant;
    run()
}
