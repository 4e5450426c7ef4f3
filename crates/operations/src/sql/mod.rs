//! Queries: which node runs one, and what that node needs of the operations (docs/contribute/design/queries.md).

pub(crate) mod dispatch;
mod placement;
pub(crate) mod query;
mod system;

use auth::Grant;
use minicbor::{Decode, Encode};

pub use self::placement::{extent_of, keeper, wanted_kinds};
pub use self::query::typed_value;
pub use self::system::{SystemTables, system_table_names};
use crate::HostCall;

/// Runs a job with a caller's rights. Each answer is a [`query_protocol::Output`] in JSON.
#[derive(Clone, Encode, Decode)]
pub struct RunQuery {
    /// A [`query_protocol::Job`] in JSON.
    #[n(0)]
    pub job: String,
    #[n(1)]
    pub user: String,
    #[n(2)]
    pub grants: Vec<Grant>,
    #[n(3)]
    pub time_ms: u64,
}

impl HostCall for RunQuery {
    const SERVICE: &'static str = "query";
    type Answer = String;
}

/// Asks a topic's [`keeper`] how far its files are.
#[derive(Encode, Decode)]
pub struct GetQueryFiles(#[n(0)] pub String);

impl HostCall for GetQueryFiles {
    const SERVICE: &'static str = "query-files";
    type Answer = Vec<QueryFiles>;
}

/// The columns or the text index of a topic.
#[derive(Default, Debug, Encode, Decode, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct QueryFiles {
    /// `columns` or `index`.
    #[n(0)]
    pub kind: String,
    /// The node that keeps them.
    #[n(1)]
    pub node: String,
    #[n(2)]
    pub parts: u64,
    #[n(3)]
    pub bytes: u64,
    /// How many offsets the files cover.
    #[n(4)]
    pub covered: u64,
    /// How many offsets a query reads from the log instead.
    #[n(5)]
    pub behind: u64,
    /// Why the last part could not be made.
    #[n(6)]
    pub problem: Option<String>,
}
