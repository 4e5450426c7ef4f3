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
    let test = std::env::current_exe().context("where does this test run from?")?;
    // TARGET/PROFILE/deps/test-HASH -> TARGET/PROFILE/muster
    Ok(test.ancestors().nth(2).context("the test stands in no target folder")?.join("muster"))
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
