//! Reads the files that people write, in the encodings in which editors save them.
//!
//! Invariant: size, nesting and the expansion of aliases are bounded.

pub mod files;
pub mod limits;
pub mod yaml;
