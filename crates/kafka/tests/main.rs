//! The integration tests of `kafka`, in one program, which is linked once.
#![allow(clippy::unwrap_used, reason = "a failure is its own message in a test")]

mod access;
mod admin;
mod backlog;
mod common;
mod configs;
mod deletion;
mod groups;
mod hostile;
mod kcat;
mod operating;
mod producers;
mod protocol;
mod quotas;
mod sessions;
