//! Reads the consoles of VMs.

use base::{Mono, VmId};
use engine::RequestError;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where to begin in a console.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConsoleFrom {
    /// With the oldest line kept.
    Start,
    /// With the last so many lines.
    Tail(u32),
}

/// One line of a console.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleLine {
    /// Offset of its record in the console's topic.
    pub offset: i64,
    /// When the host read it, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// The text, without its end of line; bytes that are not UTF-8 are replaced.
    pub line: String,
}

/// Lines as they come.
pub type LineStream = BoxStream<'static, Result<ConsoleLine, RequestError>>;

/// The consoles of VMs, in their topics.
pub trait ConsoleLog: Send + Sync {
    /// Reads a console's topic from its leader, wherever that is. With `follow`, the stream continues with new lines until
    /// that VM is deleted, and survives a change of leader; otherwise it ends at the current high watermark.
    fn read(
        &self,
        topic: &str,
        from: ConsoleFrom,
        follow: Option<VmId>,
        deadline: Mono,
    ) -> BoxFuture<'static, Result<LineStream, RequestError>>;
}
