//! Turns an error into the text that a person reads.

use std::error::Error;

use itertools::Itertools;

/// An error with all of its causes, on one line.
pub fn error_chain(error: &dyn Error) -> String {
    std::iter::successors(Some(error), |&error| error.source()).join(": ")
}
