//! The frontends of a node: REST, OpenAPI and the command line, all drawn from the registry of operations.
//!
//! - [`rest`]: serves the registry over HTTP/1.1; every call goes through [`rpc::Pipeline`].
//! - [`socket`]: both ends of the API's Unix socket.
//! - [`openapi`]: the document that describes it.
//! - [`cli`]: clap commands from the registry, and the input that a command line stands for.
//! - [`render`]: outputs as tables for people or JSON, YAML and CSV for programs.
//! - [`http`]: how an input travels in a request, both ways.
//! - [`pages`]: lists that take several answers, put together.
//!
//! Invariant: nothing here knows any one operation.

pub mod cli;
pub mod csv_table;
mod habits;
pub mod http;
pub mod limits;
mod local;
mod local_time;
pub mod openapi;
pub mod pages;
pub mod render;
pub mod rest;
pub mod socket;
