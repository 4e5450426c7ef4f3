//! The integration tests of `stream`, in one program, which is linked once.
#![allow(clippy::unwrap_used, reason = "a failure is its own message in a test")]

mod batches;
mod cleaning;
mod exactly_once;
mod partitions;
mod readers;
mod topics;
mod transactions;
