//! From the batches of the log to Arrow's columns.

mod connect;
mod decoder;
mod fields;
mod layout;
mod log;
mod problems;
mod rows;
mod shape;
mod survey;

pub use self::decoder::{Decoder, SchemaUse, as_text, load_registry};
pub use self::fields::{Fields, Marked, arrow_type};
pub use self::log::LogReader;
pub use self::problems::Problems;
pub use self::rows::{BATCH_ROWS, Column, Rows, batch_rows, schema_of};
pub use self::survey::{Survey, is_valid, lenient};
