//! Everything that workers need from outside. `node` implements these traits with real I/O, and `sim` with faulty twins.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::{ClusterId, NodeId};
use beam::{NodeName, Sample, TraceOptions};
use compute::{ImageRef, VolumeWork};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use operations::{BeamOutcome, BeamRequest};

use crate::{Result, Stream};

/// The ports besides those of [`Context`](crate::Context).
#[derive(Clone)]
pub struct Ports {
    pub erlang: Arc<dyn Erlang>,
    pub files: Arc<dyn Files>,
    pub receivers: Arc<dyn Receivers>,
    pub secrets: Arc<dyn Secrets>,
    pub stores: Arc<dyn Stores>,
    pub volumes: Arc<dyn Volumes>,
}

/// The process that runs the workers.
pub trait Node: Send + Sync {
    fn cluster(&self) -> ClusterId;
    /// The term in which this node leads `__meta`, as far as it knows.
    fn leading_term(&self) -> Option<u64>;
    /// Whether this node hears from `node`.
    fn is_up(&self, node: NodeId) -> bool;
    /// Yields an item after the cluster's state or any of the above has changed. Several changes may share one item.
    fn changes(&self) -> BoxStream<'static, ()>;
    /// Opens a stream to another node, which passes it to [`Services::accept`](crate::Services::accept).
    fn connect(&self, node: NodeId) -> BoxFuture<'_, io::Result<Stream>>;
    fn spawn(&self, task: BoxFuture<'static, ()>);
    /// Runs a long computation where it holds up no task.
    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>);
}

/// The cluster's keys and named secrets.
pub trait Secrets: operations::Vault {
    /// The value of a named secret as text.
    fn text<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<String>>;
}

/// The HTTP servers behind webhooks.
pub trait Receivers: Send + Sync {
    /// Fails if no answer arrives. The error names neither the URL nor anything that the receiver wrote.
    fn post(&self, post: Post) -> BoxFuture<'_, Result<Response>>;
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

/// The directories and buckets that hold backups.
pub trait Stores: Send + Sync {
    /// With `create`, a missing directory is made.
    fn open(&self, name: String, options: backup::S3Options, create: bool) -> BoxFuture<'_, Result<backup::Store>>;
}

/// The files of images and volumes on this host.
pub trait Files: Send + Sync {
    /// The length of each image file, by digest.
    ///
    /// # Errors
    /// If the directory cannot be read.
    fn list_images(&self) -> Result<BTreeMap<String, u64>>;
    /// Whether the file is here and has the right length.
    fn has_image(&self, image: &ImageRef) -> bool;
    /// Reads the file, and tells whether it matches its digest.
    fn is_image_sound(&self, digest: String) -> BoxFuture<'_, Result<bool>>;
    fn remove_image(&self, digest: String) -> BoxFuture<'_, Result<()>>;
    fn open_image(&self, image: ImageRef) -> BoxFuture<'_, Result<Box<dyn OutgoingFile>>>;
    fn open_snapshot(&self, volume: u64, snapshot: u64) -> BoxFuture<'_, Result<Box<dyn OutgoingFile>>>;
    /// Fails unless the disk has room for `data_bytes`. Finishing the file checks its digest.
    fn create_image(&self, image: ImageRef, data_bytes: u64) -> BoxFuture<'_, Result<Box<dyn IncomingFile>>>;
    /// Fails unless the disk has room for `data_bytes`.
    fn create_volume(&self, id: u64, bytes: u64, data_bytes: u64) -> BoxFuture<'_, Result<Box<dyn IncomingFile>>>;
}

/// Blocks begin at multiples of this size, so that unchanged blocks become the same chunks in the next backup.
pub const BLOCK_BYTES: u64 = 1 << 20;

/// A part of a sparse file, of at most [`BLOCK_BYTES`].
pub struct Block {
    pub offset: u64,
    pub data: Vec<u8>,
}

/// A file that is being read.
pub trait OutgoingFile: Send + Sync {
    fn length(&self) -> u64;
    /// The first block from `offset` on that is not all zeros.
    fn next_block(&self, offset: u64) -> BoxFuture<'_, Result<Option<Block>>>;
}

/// A file that is being written. It appears only when it is finished.
pub trait IncomingFile: Send {
    fn write(self: Box<Self>, block: Block) -> BoxFuture<'static, Result<Box<dyn IncomingFile>>>;
    /// The file is durable on return. Parts that were not written read as zeros.
    fn finish(self: Box<Self>) -> BoxFuture<'static, Result<()>>;
}

/// The volumes on this host.
pub trait Volumes: Send + Sync {
    /// Carries out a task. It may be one that an earlier process has carried out already.
    fn change(&self, work: VolumeWork) -> BoxFuture<'_, Result<()>>;
    /// The path of each volume that has files here, by id.
    fn list(&self) -> BTreeMap<u64, String>;
}

/// Makes connections to Erlang clusters.
pub trait Erlang: Send + Sync {
    /// The first request opens the sockets. `cookie` is removed from all answers.
    fn connect(&self, config: beam::Config, cookie: String) -> Arc<dyn ErlangCluster>;
}

/// The connections to one Erlang cluster. They close when this is dropped.
pub trait ErlangCluster: Send + Sync {
    /// Adds nodes as if they had just been discovered.
    fn remember(&self, nodes: Vec<NodeName>);
    /// Takes over what an earlier holder's last sample says.
    fn continue_after(&self, last: &Sample);
    fn sample(&self, timeout: Duration) -> BoxFuture<'_, Sample>;
    fn request(&self, request: BeamRequest, timeout: Duration) -> BoxFuture<'_, BeamOutcome>;
    /// Yields each event, and then how the trace ended.
    fn trace(&self, options: TraceOptions, timeout: Duration) -> BoxStream<'_, BeamOutcome>;
    /// Closes the connections for good, which ends all requests and traces.
    fn close(&self);
}
