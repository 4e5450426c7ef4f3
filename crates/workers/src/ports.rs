//! Everything that workers need from outside. `node` implements these traits with real I/O, and `sim` with faulty twins.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base::{ClusterId, EndpointId, GroupId, Incarnation, NodeId, VmId};
use beam::{NodeName, Sample, TraceOptions};
use compute::{ImageRef, VolumeWork};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use metadata::{ClusterKey, KeyCopies};
use ports::{BeamOutcome, BeamRequest};

pub use crate::balance::survey::ReplicaCounters;
pub use crate::links::source::{Source, SourceSay, Sources};
use crate::{AuditBacklog, Result, Stream};

/// The ports besides those of [`Context`](crate::Context).
#[derive(Clone)]
pub struct Ports {
    pub audit: Arc<AuditBacklog>,
    pub authority: Arc<dyn Authority>,
    pub clients: Arc<crate::AppClients>,
    pub erlang: Arc<dyn Erlang>,
    pub files: Arc<dyn Files>,
    pub gates: Arc<crate::ReplicaGates>,
    pub gauges: Arc<dyn Gauges>,
    pub guests: Arc<dyn Guests>,
    pub receivers: Arc<dyn Receivers>,
    pub secrets: Arc<dyn Secrets>,
    pub sources: Arc<dyn Sources>,
    pub stores: Arc<dyn Stores>,
    pub volumes: Arc<dyn Volumes>,
}

/// The process that runs the workers.
pub trait Node: Send + Sync {
    fn cluster(&self) -> ClusterId;
    /// Tells this process from the node's earlier ones.
    fn incarnation(&self) -> Incarnation;
    /// The term in which this node leads `group`, as far as it knows.
    fn leading_term(&self, group: GroupId) -> Option<u64>;
    /// Whether this node hears from `node`.
    fn is_up(&self, node: NodeId) -> bool;
    /// Yields an item after the cluster's state or any of the above has changed. Several changes may share one item.
    fn changes(&self) -> BoxStream<'static, ()>;
    /// The voters that pass questions on to `node`. There are none if this node keeps in touch with it anyway.
    fn relays_for(&self, node: NodeId) -> Vec<NodeId>;
    /// Opens a stream to another node, which passes it to [`Services::accept`](crate::Services::accept).
    fn connect(&self, node: NodeId) -> BoxFuture<'_, io::Result<Stream>>;
    fn spawn(&self, task: BoxFuture<'static, ()>);
    /// Runs a long computation where it holds up no task.
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>);
}

/// The cluster's keys and named secrets.
#[async_trait]
pub trait Secrets: ports::Vault {
    /// Encrypts `key` for each receiver. The result is empty if this node lacks the key.
    fn copy_key(&self, key: &ClusterKey, receivers: &[EndpointId]) -> KeyCopies;
    /// The value of a named secret as text.
    async fn text(&self, name: &str) -> Result<String>;
}

/// The HTTP servers behind webhooks.
#[async_trait]
pub trait Receivers: Send + Sync {
    /// Fails if no answer arrives. The error names neither the URL nor anything that the receiver wrote.
    async fn post(&self, post: Post) -> Result<Response>;
}

/// An HTTP request with a JSON body. It is not `Debug`, because URL and token are credentials.
pub struct Post {
    pub url: String,
    pub body: String,
    /// The value of `X-Muster-Signature-256`.
    pub signature: Option<String>,
    pub bearer_token: Option<String>,
}

/// A receiver's answer.
pub struct Response {
    pub status: u16,
    /// The code with its standard phrase, such as `404 Not Found`.
    pub status_text: String,
    pub retry_after: Option<Duration>,
}

/// The directories and buckets that hold backups or tiered records.
#[async_trait]
pub trait Stores: Send + Sync {
    /// With `create`, a missing directory is made.
    async fn open(&self, name: String, options: backup::S3Options, create: bool) -> Result<backup::Store>;
}

/// The files of images and volumes on this host.
#[async_trait]
pub trait Files: Send + Sync {
    /// The length of each image file, by digest.
    ///
    /// # Errors
    /// If the directory cannot be read.
    fn list_images(&self) -> Result<BTreeMap<String, u64>>;
    /// Whether the file is here and has the right length.
    fn has_image(&self, image: &ImageRef) -> bool;
    /// Reads the file, and tells whether it matches its digest.
    async fn is_image_sound(&self, digest: String) -> Result<bool>;
    async fn remove_image(&self, digest: String) -> Result<()>;
    async fn open_image(&self, image: ImageRef) -> Result<Box<dyn OutgoingFile>>;
    /// Without a snapshot, it waits until no guest has the volume open.
    async fn open_volume(&self, volume: u64, snapshot: Option<u64>) -> Result<Box<dyn OutgoingFile>>;
    /// Fails unless the disk has room for `data_bytes`. Finishing the file checks its digest.
    async fn create_image(&self, image: ImageRef, data_bytes: u64) -> Result<Box<dyn IncomingFile>>;
    /// Fails unless the disk has room for `data_bytes`.
    async fn create_volume(
        &self,
        id: u64,
        snapshot: Option<u64>,
        bytes: u64,
        data_bytes: u64,
    ) -> Result<Box<dyn IncomingFile>>;
}

/// Blocks begin at multiples of this size, so that unchanged blocks become the same chunks in the next backup.
pub const BLOCK_BYTES: u64 = 1 << 20;

/// A part of a sparse file, of at most [`BLOCK_BYTES`].
pub struct Block {
    pub offset: u64,
    pub data: Vec<u8>,
}

/// A file that is being read.
#[async_trait]
pub trait OutgoingFile: Send + Sync {
    fn length(&self) -> u64;
    /// The first block from `offset` on that is not all zeros.
    async fn next_block(&self, offset: u64) -> Result<Option<Block>>;
}

/// A file that is being written. It appears only when it is finished.
#[async_trait]
pub trait IncomingFile: Send {
    async fn write(self: Box<Self>, block: Block) -> Result<Box<dyn IncomingFile>>;
    /// The file is durable on return. Parts that were not written read as zeros.
    async fn finish(self: Box<Self>) -> Result<()>;
}

/// The volumes on this host.
#[async_trait]
pub trait Volumes: Send + Sync {
    /// Carries out a task. It may be one that an earlier process has carried out already.
    async fn change(&self, work: VolumeWork) -> Result<()>;
    /// The path of each volume that has files here, by id.
    fn list(&self) -> BTreeMap<u64, String>;
    /// A nameless file with an empty file system, for the volume with this id.
    async fn format(&self, id: u64, bytes: u64) -> Result<Box<dyn OutgoingFile>>;
    /// Freezes or thaws the file system of the work's source, if a guest on this host writes to it and cooperates.
    async fn set_frozen(&self, work: &VolumeWork, is_frozen: bool);
    /// Shows the one of these guests that writes to a replicated volume here that it has grown. Returns false if that fails.
    async fn announce_size(&self, users: &[VmId], volume: u64, bytes: u64) -> bool;
    fn note_progress(&self, task: u64, done: u64, total: u64);
}

/// Makes connections to Erlang clusters.
pub trait Erlang: Send + Sync {
    /// The first request opens the sockets. `cookie` is removed from all answers.
    fn connect(&self, config: beam::Config, cookie: String) -> Arc<dyn ErlangCluster>;
}

/// The connections to one Erlang cluster. They close when this is dropped.
#[async_trait]
pub trait ErlangCluster: Send + Sync {
    /// Adds nodes as if they had just been discovered.
    fn remember(&self, nodes: Vec<NodeName>);
    /// Takes over what an earlier holder's last sample says.
    fn continue_after(&self, last: &Sample);
    async fn sample(&self, timeout: Duration) -> Sample;
    async fn request(&self, request: BeamRequest, timeout: Duration) -> BeamOutcome;
    /// Yields each event, and then how the trace ended.
    fn trace(&self, options: TraceOptions, timeout: Duration) -> BoxStream<'_, BeamOutcome>;
    /// Closes the connections for good, which ends all requests and traces.
    fn close(&self);
}

/// The counters of this host.
#[async_trait]
pub trait Gauges: Send + Sync {
    /// Between two samples in `muster.history`; `None` if this node writes none.
    fn history_interval(&self) -> Option<base::Millis>;

    async fn read(&self) -> Result<ports::Reading>;
    async fn read_replicas(&self) -> Result<BTreeMap<GroupId, ReplicaCounters>>;
    /// The free bytes where volumes are stored, which may be a disk of its own.
    async fn read_volume_space(&self) -> Result<u64>;
}

/// The guests that run on this node.
#[async_trait]
pub trait Guests: Send + Sync {
    /// Connects to a TCP port. With a path, also sends an HTTP GET, which must be answered with a status below 400.
    async fn probe(&self, vm: base::VmId, port: u16, path: Option<&str>) -> Result<()>;
    /// Whether a replica, on any node, accepts a connection.
    async fn accepts(&self, endpoint: metadata::Endpoint) -> bool;
}

/// A certificate authority that speaks ACME.
#[async_trait]
pub trait Authority: Send + Sync {
    fn directory(&self) -> &str;
    /// Creates an account, and returns its credentials.
    async fn register(&self) -> std::result::Result<Vec<u8>, OrderError>;
    /// `replaces` is the chain of the certificate that is being renewed, which exempts the order from some limits.
    async fn order(
        &self,
        credentials: &[u8],
        host: &str,
        replaces: Option<&str>,
    ) -> std::result::Result<Box<dyn Order>, OrderError>;
    /// When the authority wants the certificate of this chain renewed (RFC 9773). `None` if it does not say.
    async fn renewal_window(&self, credentials: &[u8], chain: &str) -> Option<RenewalWindow>;
}

pub struct RenewalWindow {
    pub start: base::Wall,
    pub end: base::Wall,
    pub ask_again_in: base::Millis,
}

/// An order of a certificate.
#[async_trait]
pub trait Order: Send + Sync {
    /// The key authorization that the nodes must serve, unless the authority trusts an earlier one.
    fn challenge(&self) -> Option<String>;
    /// Whether the authority may have issued the certificate. If so, [`Order::finish`] can be called again to fetch it.
    fn is_finalized(&self) -> bool;
    /// Has the challenge checked, and waits for the certificate.
    async fn finish(&mut self) -> std::result::Result<IssuedCertificate, OrderError>;
}

/// Chain and key are in PEM.
pub struct IssuedCertificate {
    pub chain: String,
    pub key: String,
    pub valid_from: base::Wall,
    pub expires: base::Wall,
}

#[derive(Debug, thiserror::Error)]
pub enum OrderError {
    #[error("the authority no longer knows the cluster's account")]
    UnknownAccount,
    #[error("the authority limits requests: {reason}")]
    Limited { reason: String, retry_after: Duration },
    #[error("{0}")]
    Other(String),
    #[error(transparent)]
    Cluster(#[from] crate::Failure),
}
