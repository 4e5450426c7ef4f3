//! How often a test of a suite repeats its fault or its move.

use anyhow::{Context, Result, ensure};

/// Whether `FULL=1` asks for all rounds.
#[must_use]
pub fn is_full() -> bool {
    std::env::var_os("FULL").is_some_and(|value| value == "1")
}

/// The number in `MUSTER_ROUNDS`, or else `full` with `FULL=1`, or else `short`.
///
/// # Errors
/// If that variable is no positive number.
pub fn rounds(short: usize, full: usize) -> Result<usize> {
    let usual = if is_full() { full } else { short };
    let rounds = std::env::var("MUSTER_ROUNDS").map_or(Ok(usual), |text| text.parse()).context("MUSTER_ROUNDS")?;
    ensure!(rounds > 0, "MUSTER_ROUNDS is 0");
    Ok(rounds)
}
