//! What is done to the repository rather than by muster: `cargo xtask test`, `test-all`, `tidy` and `freeze`.

mod test;
mod test_all;
mod tidy;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Tests and checks this repository.")]
enum Task {
    /// Build and run tests, each in a process of its own; print the slowest and the skipped ones
    Test(test::Options),
    /// Run every suite that CI leaves out, and continue where an interrupted run stopped
    TestAll(test_all::Options),
    /// Check project rules: layers, bans, documentation that matches the code
    Tidy,
    /// For a release: list its stored and sent types and its services, which `tidy` then keeps from changing
    Freeze,
}

fn main() -> ExitCode {
    let outcome = match Task::parse() {
        Task::Test(options) => test::run(&root(), &options),
        Task::TestAll(options) => test_all::run(&root(), &options),
        Task::Tidy => tidy::run(&root()).map(|()| ExitCode::SUCCESS),
        Task::Freeze => tidy::freeze(&root()).map(|()| ExitCode::SUCCESS),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("{error:#}");
        ExitCode::FAILURE
    })
}

/// The root of the repository: the folder above this crate.
fn root() -> PathBuf {
    let mut root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    root.pop();
    root
}
