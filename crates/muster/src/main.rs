//! The `muster` command: starts nodes, and asks them for things.
//!
//! Verbs that are operations come from the registry ([`operations`]) by way of [`frontends::cli`] and travel to a node's
//! API; only what starts processes is written here. Exit codes: 0 done, 1 failed, 2 misused.

mod activity;
mod agents;
mod apply;
mod build;
mod client;
mod client_config;
mod command;
mod completion;
mod console;
mod demo;
mod dev;
mod diagnose;
mod escape;
mod guest;
mod image;
mod job;
mod journal;
mod lab;
mod log;
mod log_queue;
mod login;
mod manual;
mod output;
mod purge;
mod recover;
#[cfg(test)]
mod reference;
mod remote;
mod requests;
mod service;
mod signals;
mod sql;
mod start;
mod stdin;
mod sudo;
mod sys;
mod terminal;
mod vm_state;
mod workload;

use std::process::ExitCode;

use crate::requests::REGISTRY;

/// Reserves memory lazily: the Kafka decoder believes element counts before it has seen the elements
/// (docs/contribute/design/kafka.md).
#[global_allocator]
static ALLOCATOR: allocator::MiMalloc = allocator::MiMalloc;

fn main() -> ExitCode {
    allocator::purge_every_second();
    #[cfg(target_env = "gnu")]
    if cfg!(target_feature = "crt-static") {
        sys::use_built_in_name_services();
    }
    match std::env::args_os().nth(1).unwrap_or_default().to_str() {
        Some(schemas::worker::ARGUMENT) => return schemas::worker::main(),
        Some(schemas::decoder::ARGUMENT) => return schemas::decoder::main(),
        Some(node::shim::ARGUMENT) => return node::shim::main(),
        Some(guest::private_node::ARGUMENT) => return guest::private_node::main(),
        _ => {}
    }
    completion::answer_shell();
    let words: Vec<_> = std::env::args_os().collect();
    let matches = match command::parse(&REGISTRY, &words) {
        Ok(matches) => matches,
        Err(error) => return terminal::misused(&error, &words),
    };
    for dispatch in [guest::dispatch, job::dispatch, lab::dispatch, diagnose::dispatch] {
        if let Some(status) = dispatch(&matches) {
            return status;
        }
    }
    let outcome = match matches.subcommand() {
        Some(("up", args)) => start::up(args),
        Some(("join", args)) if service::takes_join(args) => service::join(args),
        Some(("join", args)) => start::join(args),
        Some(("init", args)) => service::init(args),
        Some(("service", args)) => service::run(args),
        Some(("completion", args)) => completion::script(args),
        Some(("logs", args)) => workload::logs(args),
        Some(("man", args)) => manual::man(command::tree(&REGISTRY), args),
        Some(("login", args)) => login::login(args),
        Some(("logout", args)) => login::logout(args),
        Some(("node", args)) if args.subcommand().is_none() => start::node(args),
        Some(("dev", args)) => dev::run(args),
        Some(("demo", args)) => demo::run(args),
        Some(("apply", args)) => apply::run(args),
        Some(("image", args)) if args.subcommand_name() == Some("build") => build::run(args),
        Some(("sql", args)) => sql::run(args),
        Some(("topic", args)) if args.subcommand_name() == Some("export") => sql::export(args),
        Some(("mcp", args)) => agents::run(args),
        Some(("recover", args)) => recover::run(args),
        Some(("log", args)) => log::run(args),
        Some(("version", args)) => remote::version(args),
        _ => remote::run(&matches),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => terminal::fail(&error, start::output_format(&matches)),
    }
}
