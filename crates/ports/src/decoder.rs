//! Decodes records with their registered schemas.

use bytes::Bytes;
use futures::future::BoxFuture;
use metadata::schemas::Store;

/// Runs the parsers of schemas where they cannot harm the node.
pub trait Decoder: Send + Sync {
    /// For each id of a schema with data, returns JSON or the reason why there is none.
    fn decode(&self, store: Store, items: Vec<(u32, Bytes)>) -> BoxFuture<'_, Vec<Result<String, String>>>;
}

/// For a core without processes, as in the simulator.
pub struct NoDecoder;

impl Decoder for NoDecoder {
    fn decode(&self, _: Store, items: Vec<(u32, Bytes)>) -> BoxFuture<'_, Vec<Result<String, String>>> {
        Box::pin(std::future::ready(vec![Err("this node decodes nothing".to_owned()); items.len()]))
    }
}
