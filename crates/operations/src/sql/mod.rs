//! Queries: which node runs one, and what that node needs of the operations (docs/contribute/design/queries.md).

pub(crate) mod dispatch;
mod placement;
pub(crate) mod query;
mod system;

pub use self::query::typed_value;
pub use self::system::SystemTables;
