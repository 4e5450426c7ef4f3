//! Random bytes for the ids of clusters, stores and recoveries.

use crate::error::NodeError;

pub(crate) fn bytes<const N: usize>() -> Result<[u8; N], NodeError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(NodeError::start("without random bytes"))?;
    Ok(bytes)
}
