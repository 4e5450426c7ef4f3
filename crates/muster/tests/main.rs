//! The integration tests of `muster`, in one program, which is linked once.
#![allow(clippy::unwrap_used, reason = "a failure is its own message in a test")]

mod command_line;
mod dev;
mod install;
mod kafka_requests;
mod openapi;
mod operate;
