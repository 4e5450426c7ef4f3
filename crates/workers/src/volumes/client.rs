//! Reads and writes a replicated volume from any node. It repeats each request until a leader has answered it.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use base::{ErrorCode, GroupId, Millis};
use bytes::Bytes;
use compute::VolumeGrant;
use engine::Target;
use volume::{Attachment, Body, Command, Query, Reply, Request, Run};

use crate::retry::Retry;
use crate::{Context, Failure, Result};

const ATTEMPT_WITHIN: Millis = Millis(5_000);
/// A guest never gets an error for slowness.
const FOR_GUESTS: Retry = Retry::every(Millis(2)).doubling_to(Millis(50));
const FOR_TASKS: Retry = FOR_GUESTS.for_at_most(Millis(60_000));
/// A VM from which a volume was detached may take this long to stop. After that it is fenced.
const RELEASED_WITHIN: Millis = Millis(120_000);
/// While its node answers, it gets that time this often, because writing out its cache may take ten minutes.
const RELEASE_ROUNDS_MAX: usize = 6;

/// Its calls may run at the same time. They fail with `stale_epoch` once it is replaced, with `not_found` if the volume is gone,
/// and with `corrupt` for a block that is lost.
pub struct VolumeClient {
    context: Context,
    group: GroupId,
    by: Attachment,
    retry: Retry,
    seen: AtomicU64,
    next_sequence: AtomicU64,
}

#[allow(clippy::missing_errors_doc, reason = "the type says it for all")]
impl VolumeClient {
    /// It can scan any volume, but write only to one that was never attached.
    pub(crate) fn for_task(context: &Context, group: GroupId) -> VolumeClient {
        let by = Attachment::default();
        VolumeClient { context: context.clone(), group, by, retry: FOR_TASKS, seen: 0.into(), next_sequence: 0.into() }
    }

    /// Waits until the volume answers, and its previous guest has ended.
    pub async fn await_available(context: &Context, grant: VolumeGrant) -> Result<()> {
        let conflicts = |other: &VolumeGrant| other.revision < grant.revision && (other.writes || grant.writes);
        let holders = |state: &metadata::Metadata| {
            let earlier = state.volume_guests(grant.volume).filter(|(_, other)| conflicts(other));
            Vec::from_iter(earlier.filter_map(|(vm, _)| vm.reporting_node()))
        };
        for _ in 0..RELEASE_ROUNDS_MAX {
            context.timeout(RELEASED_WITHIN, context.until(|state| holders(state).is_empty())).await;
            if !holders(&context.metadata()).into_iter().any(|node| context.is_up(node)) {
                break;
            }
        }
        VolumeClient { retry: FOR_GUESTS, ..VolumeClient::for_task(context, grant.group) }
            .commit(&Command::Noop)
            .await
            .map(drop)
    }

    /// Returns a client that only reads and fences nobody, and the volume's blocks.
    pub async fn look_on(context: &Context, grant: VolumeGrant) -> Result<(VolumeClient, u64)> {
        // The volume refuses reads from before its writer, and QEMU reads the first sector when it starts.
        let by = Attachment { revision: grant.revision, ..Attachment::default() };
        let client = VolumeClient { by, ..VolumeClient::for_task(context, grant.group) };
        let (_, blocks) = client.commit(&Command::Noop).await?;
        Ok((client, blocks))
    }

    /// Fences all earlier connections, and returns the volume's blocks. `connection` has to rise within a process.
    pub async fn attach(context: &Context, grant: VolumeGrant, connection: u64) -> Result<(VolumeClient, u64)> {
        let by = Attachment { revision: grant.revision, process: context.node.incarnation().0, connection };
        let client = VolumeClient { by, retry: FOR_GUESTS, ..VolumeClient::for_task(context, grant.group) };
        let (_, blocks) = client.commit(&Command::Attach { by, writes: grant.writes }).await?;
        Ok((client, blocks))
    }

    /// Returns once a majority has it on disk. Without data, the blocks become a hole.
    pub async fn write(&self, blocks: Range<u64>, data: Bytes) -> Result<()> {
        let entry =
            Command::Write { by: self.by, sequence: self.next_sequence.fetch_add(1, SeqCst), blocks }.to_entry(&data);
        drop(data);
        self.ask(Request::Commit(entry)).await.map(drop)
    }

    pub async fn read(&self, blocks: Range<u64>) -> Result<Bytes> {
        let Body::Data(data) = self.query(Query::Read { by: self.by, blocks }).await? else {
            return Err(Failure::unexpected_reply());
        };
        Ok(data)
    }

    /// See [`Query::Changes`].
    pub async fn changes(&self, since: u64, from: u64) -> Result<Vec<u64>> {
        let Body::Extents(extents) = self.query(Query::Changes { since, from }).await? else {
            return Err(Failure::unexpected_reply());
        };
        Ok(extents)
    }

    pub(crate) async fn scan(&self, since: u64, extent: u64) -> Result<Vec<Run>> {
        let Body::Runs(runs) = self.query(Query::Scan { since, extent }).await? else {
            return Err(Failure::unexpected_reply());
        };
        Ok(runs)
    }

    /// Returns the command's index, and the volume's blocks.
    pub(crate) async fn commit(&self, command: &Command) -> Result<(u64, u64)> {
        match self.ask(Request::Commit(command.to_entry(&[]))).await? {
            Reply { index, body: Body::Size(blocks) } => Ok((index, blocks)),
            _ => Err(Failure::unexpected_reply()),
        }
    }

    pub(crate) async fn query(&self, query: Query) -> Result<Body> {
        Ok(self.ask(Request::Query { seen: self.seen.load(SeqCst), query }).await?.body)
    }

    async fn ask(&self, request: Request) -> Result<Reply> {
        let VolumeClient { context, group, .. } = self;
        let mut backoff = None;
        loop {
            // Only this target goes straight to the engine of volumes.
            let target =
                if context.node.leading_term(*group).is_some() { Target::Here } else { Target::Leader(*group) };
            let attempt = engine::Request::Volume { group: *group, request: request.clone() };
            let failure = match context.request(ATTEMPT_WITHIN, target, attempt).await {
                Ok(engine::Reply::Volume(reply)) => {
                    self.seen.fetch_max(reply.index, SeqCst);
                    return Ok(reply);
                }
                Ok(_) => return Err(Failure::unexpected_reply()),
                Err(failure) => failure,
            };
            let state = context.metadata();
            if group.serial() <= state.groups_given_out() && !state.partitions.contains_key(group) {
                return Err(Failure::new(ErrorCode::NotFound, "its replicas are deleted or lost"));
            }
            if matches!(failure.code, ErrorCode::StaleEpoch | ErrorCode::InvalidArgument | ErrorCode::Corrupt) {
                return Err(failure);
            }
            let now = context.now().mono;
            let stalled = || {
                Failure::new(
                    ErrorCode::Unreachable,
                    "too few of its replicas answer and have space; see `muster status`",
                )
            };
            context
                .sleep(backoff.get_or_insert_with(|| self.retry.begin(now)).next_pause(now).ok_or_else(stalled)?)
                .await;
        }
    }
}
