//! The integration tests of `transport`, in one program, which is linked once.
#![allow(clippy::unwrap_used, reason = "a failure is its own message in a test")]

mod common;
mod exchange;
mod join;
mod on_demand;
mod refusal;
mod relay;
