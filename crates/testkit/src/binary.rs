//! Where the binary under test is.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

/// The binary named by `MUSTER_BIN`, or the one that Cargo put beside the running test.
///
/// # Errors
/// If there is none, with what to do.
pub fn muster_binary() -> anyhow::Result<PathBuf> {
    let path = match std::env::var_os("MUSTER_BIN") {
        Some(path) => PathBuf::from(path),
        None => binary_beside_test()?,
    };
    ensure!(
        path.is_file(),
        "there is no muster at {}: build it first (`cargo build -p muster`, or `make test`), or set MUSTER_BIN",
        path.display()
    );
    Ok(path)
}

/// The binary that Cargo put beside the running test. Unlike the release, it is linked dynamically.
///
/// # Errors
/// If the test does not run from Cargo's target folder.
pub fn binary_beside_test() -> anyhow::Result<PathBuf> {
    Ok(profile_directory()?.join("muster"))
}

/// Cargo's target directory, in which the scripts also install the tools of the tests.
///
/// # Errors
/// If this program does not run from it.
pub fn target_directory() -> anyhow::Result<PathBuf> {
    let mut directory = profile_directory()?;
    directory.pop();
    Ok(directory)
}

/// How deep a test lies below this directory is up to Cargo.
fn profile_directory() -> anyhow::Result<PathBuf> {
    let program = std::env::current_exe().context("where does this program run from?")?;
    let profile = program.ancestors().find(|path| path.ends_with("debug") || path.ends_with("release"));
    Ok(profile.with_context(|| format!("{} is not in Cargo's target directory", program.display()))?.to_owned())
}

/// Puts a copy of the binary under test at `to`, ready to be run.
///
/// A child writes it. Were it open here, a fork of another test could hold it open still when it is run (`ETXTBSY`).
///
/// # Errors
/// If there is no binary, or it cannot be copied.
pub fn copy_muster_binary(to: &Path) -> anyhow::Result<()> {
    let copied = Command::new("cp").arg(muster_binary()?).arg(to).output().context("cannot run cp")?;
    ensure!(copied.status.success(), "{}", String::from_utf8_lossy(&copied.stderr));
    Ok(())
}
