//! The `muster` command: starts nodes, and asks them for things.
//!
//! Verbs that are operations come from the registry ([`operations`]) by way of [`frontends::cli`] and travel to a node's
//! API; only what starts processes is written here. Exit codes: 0 done, 1 failed, 2 misused.

mod activity;
mod agents;
mod apply;
mod client;
mod client_config;
mod command;
mod console;
mod demo;
mod dev;
mod diagnose;
mod escape;
mod guest;
mod image;
mod lab;
mod log;
mod login;
mod manual;
mod output;
mod recover;
#[cfg(test)]
mod reference;
mod remote;
mod requests;
mod service;
mod signals;
mod start;
mod stdin;
#[cfg(target_env = "gnu")]
mod sys;
mod terminal;
mod vm_state;

use std::process::ExitCode;

use frontends::render::Format;

/// Reserves memory lazily: the Kafka decoder believes element counts before it has seen the elements
/// (docs/contribute/design/kafka.md).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    #[cfg(target_env = "gnu")]
    if cfg!(target_feature = "crt-static") {
        sys::use_built_in_name_services();
    }
    if std::env::args_os().nth(1).is_some_and(|first| first == schemas::worker::ARGUMENT) {
        return schemas::worker::main();
    }
    if std::env::args_os().nth(1).is_some_and(|first| first == node::shim::ARGUMENT) {
        return node::shim::main();
    }
    if std::env::args_os().nth(1).is_some_and(|first| first == guest::private_node::ARGUMENT) {
        return guest::private_node::main();
    }
    let registry = match operations::registry() {
        Ok(registry) => registry,
        Err(error) => return terminal::fail(&anyhow::Error::new(error), Format::Human),
    };
    let words: Vec<_> = std::env::args_os().collect();
    let matches = match command::parse(&registry, &words) {
        Ok(matches) => matches,
        Err(error) => return terminal::misused(&error, &words),
    };
    if let Some(status) = guest::dispatch(&registry, &matches).or_else(|| lab::dispatch(&matches)) {
        return status;
    }
    if let Some(status) = diagnose::dispatch(&registry, &matches) {
        return status;
    }
    let outcome = match matches.subcommand() {
        Some(("up", args)) => start::up(args),
        Some(("join", args)) if service::takes_join(args) => service::join(&registry, args),
        Some(("join", args)) => start::join(args),
        Some(("service", args)) => service::run(&registry, args),
        Some(("completion", args)) => manual::completion(command::tree(&registry), args),
        Some(("man", args)) => manual::man(command::tree(&registry), args),
        Some(("login", args)) => login::login(&registry, args),
        Some(("logout", args)) => login::logout(&registry, args),
        Some(("node", args)) if args.subcommand().is_none() => start::node(args),
        Some(("dev", args)) => dev::run(args),
        Some(("demo", args)) => demo::run(&registry, args),
        Some(("apply", args)) => apply::run(&registry, args),
        Some(("mcp", args)) => agents::run(&registry, args),
        Some(("recover", args)) => recover::run(args),
        Some(("log", args)) => log::run(args),
        Some(("version", args)) => remote::version(args),
        _ => return remote::run(&registry, &matches),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => terminal::fail(&error, start::output_format(&matches)),
    }
}
