//! The cache of a project's builds: a volume, which only one VM has at a time.

use base::ErrorCode;
use rpc::OpError;

use crate::guest::api::Api;
use crate::requests::{VolumeCreateCache, VolumeDelete, VolumeInspect};

const SIZE: &str = "20G";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cache {
    Free,
    /// Another build has it, or it is being created or deleted.
    Busy,
    /// Its node does not answer.
    Unreachable,
}

pub(super) fn name(project: &str) -> String {
    format!("{project}-build-cache")
}

/// Creates the cache if there is none. One whose last VM has crashed may be corrupt, and is replaced.
pub(super) fn prepare(api: &Api, project: &str) -> Result<Cache, OpError> {
    let name = &name(project);
    let create = || match api.once(&VolumeCreateCache { name, size: SIZE, project, cache: true }) {
        Err(error) if error.code == ErrorCode::AlreadyExists => Ok(Cache::Busy),
        created => created.map(|_| Cache::Free),
    };
    let volume = match api.retrying(&VolumeInspect { name }) {
        Err(error) if error.code == ErrorCode::NotFound => return create(),
        found => found?.volume,
    };
    match volume.state.as_str() {
        _ if !volume.cache => Err(OpError::failed_precondition(format!("the volume {name} exists, and is no cache"))
            .hint("use another name for the project")),
        state if state == "unreachable" || volume.unreachable_ms.is_some() => Ok(Cache::Unreachable),
        _ if !volume.vms.is_empty() => Ok(Cache::Busy),
        "ready" if !volume.unclean => Ok(Cache::Free),
        "ready" | "failed" | "lost" | "missing" => match api.once(&VolumeDelete { name }) {
            // Another build was quicker.
            Err(error) if [ErrorCode::NotFound, ErrorCode::FailedPrecondition].contains(&error.code) => Ok(Cache::Busy),
            deleted => deleted.and_then(|_| create()),
        },
        _ => Ok(Cache::Busy),
    }
}
