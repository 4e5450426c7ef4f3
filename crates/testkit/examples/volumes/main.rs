//! Measures replicated volumes, with fio in the guest's place. Each figure is the median of three rounds.

mod ceph;
mod faults;
mod rates;

use anyhow::{Context, Result};
use serde_json::Value;
use testkit::{Folder, Shell, enter_own_network, guest_image};

const ROUNDS: usize = 3;
const VOLUME: &str = "--ioengine=nbd --uri=$NBD";
const SINGLE_WRITES: &str = "--rw=randwrite --bs=8k --iodepth=1";

fn main() -> Result<()> {
    let parts: Vec<_> = std::env::args().skip(1).collect();
    let parts: Vec<_> = parts.iter().map(String::as_str).collect();
    guest_image::fetch_kernel();
    if !enter_own_network(&parts)? {
        if parts.is_empty() || parts.contains(&"rates") {
            Folder::scenario("rates", rates::measure);
        }
        if parts.is_empty() || parts.contains(&"faults") {
            Folder::scenario("faults", faults::measure);
        }
    }
    Ok(())
}

/// Returns fio's report on its reads, or on its writes.
fn fio(shell: &Shell, target: &str, job: &str) -> Result<Value> {
    let said = shell.run(&format!("fio --name=job --size=256M --output-format=json {target} {job}"))?;
    let report: Value = serde_json::from_str(&said[said.find('{').context("fio has no report")?..])?;
    Ok(report["jobs"][0][if job.contains("read") { "read" } else { "write" }].clone())
}

fn median(figures: impl IntoIterator<Item = f64>) -> f64 {
    let mut figures = Vec::from_iter(figures);
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

fn rounds(mut measure: impl FnMut() -> Result<f64>) -> Result<f64> {
    (0..ROUNDS).map(|_| measure()).collect::<Result<Vec<_>>>().map(median)
}
