//! The table, in Markdown.

use crate::measure::{Cell, median};
use crate::rows::{Kind, Row};
use crate::system::{System, YARDSTICK};
use crate::warm_up::COMPILING_MAX;

pub const LEGEND: &str = "\
MB and GB count the records' values. Disk bytes are what the device wrote, per node and per byte of record batches.
CPU time is that of all nodes' processes. It and the disk bytes include the background work after a trial.
Peak MiB is the resident memory of the largest node, without the page cache.";

pub fn print_head(reference: &str) {
    println!(
        "| nodes | records | system | result | to {reference} | to yardstick | CPU s per GB | CPU to {reference} \
         | busiest engine | disk bytes per byte | peak MiB |"
    );
    println!("{}|", "|---".repeat(11));
}

/// Prints a line for each system. `rounds` has their cells in the same order.
pub fn print_row(row: &Row, systems: &[&System<'_>], rounds: &[Vec<Cell>], reference: &str) {
    let cells: Vec<Cell> = rounds.iter().map(|cells| summary(cells)).collect();
    let named = |name: &str| systems.iter().position(|system| system.name == name).map(|at| &cells[at]);
    for (system, cell) in systems.iter().zip(&cells) {
        let ratio = |name, of: fn(&Cell) -> f64| figure(named(name).map_or(0.0, |other| of(cell) / of(other)));
        let columns = [
            system.processes.len().to_string(),
            row.title.to_owned(),
            name(system, cell),
            result(row.kind, cell.result),
            ratio(reference, |cell| cell.result),
            ratio(YARDSTICK, |cell| cell.result),
            figure(cell.cpu_seconds_per_gb),
            ratio(reference, |cell| cell.cpu_seconds_per_gb),
            figure(cell.engine_seconds_per_gb),
            figure(cell.write_amplification),
            cell.peak_mib.to_string(),
        ];
        println!("| {} |", columns.join(" | "));
    }
}

fn name(system: &System<'_>, cell: &Cell) -> String {
    if cell.compiling > COMPILING_MAX {
        format!("{} (compiling took {:.0} %)", system.name, cell.compiling * 100.0)
    } else {
        system.name.to_owned()
    }
}

fn summary(cells: &[Cell]) -> Cell {
    Cell {
        result: median(cells.iter().map(|cell| cell.result)),
        cpu_seconds_per_gb: median(cells.iter().map(|cell| cell.cpu_seconds_per_gb)),
        engine_seconds_per_gb: median(cells.iter().map(|cell| cell.engine_seconds_per_gb)),
        write_amplification: median(cells.iter().map(|cell| cell.write_amplification)),
        peak_mib: cells.iter().map(|cell| cell.peak_mib).max().unwrap_or_default(),
        compiling: median(cells.iter().map(|cell| cell.compiling)),
    }
}

fn result(kind: Kind, value: f64) -> String {
    match kind {
        Kind::Single => format!("{value:.0} records/s"),
        Kind::Latency { rate } | Kind::FlowLatency { rate } => format!("p99 {value:.1} ms at {rate} records/s"),
        Kind::Write(_) | Kind::Flow | Kind::Retention | Kind::ReadNew | Kind::ReadCold => format!("{value:.0} MB/s"),
    }
}

/// Zero means that a figure does not apply.
fn figure(value: f64) -> String {
    if value > 0.0 { format!("{value:.2}") } else { String::new() }
}
