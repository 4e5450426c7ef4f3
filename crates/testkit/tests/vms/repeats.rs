//! How often a test repeats its fault or its move.

use anyhow::{Context, Result, ensure};

/// The number in `MUSTER_ROUNDS`, or else `full` with `FULL=1`, or else `short`.
pub fn rounds(short: usize, full: usize) -> Result<usize> {
    let usual = if std::env::var_os("FULL").is_some_and(|value| value == "1") { full } else { short };
    let rounds = std::env::var("MUSTER_ROUNDS").map_or(Ok(usual), |text| text.parse()).context("MUSTER_ROUNDS")?;
    ensure!(rounds > 0, "MUSTER_ROUNDS is 0");
    Ok(rounds)
}
