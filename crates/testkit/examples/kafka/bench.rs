//! The order of the trials on clusters of one size.

use std::collections::BTreeMap;

use crate::client::Client;
use crate::disk::Disk;
use crate::load::{Load, delete, make_room};
use crate::measure::{Cell, measure, median};
use crate::rows::{Kind, MAXIMUM_LOAD, Row};
use crate::selection::Selection;
use crate::system::{Broker, System};
use crate::table;
use crate::warm_up::{warm_up, warm_up_row};

pub struct Bench<'a> {
    pub client: &'a Client,
    pub disk: &'a Disk,
    pub selection: &'a Selection,
}

impl Bench<'_> {
    /// Prints the selected rows, and returns the notes that belong below the table.
    pub fn measure_all(&self, systems: &[System<'_>]) -> anyhow::Result<Vec<String>> {
        let mut notes = Vec::new();
        for system in systems {
            notes.extend(warm_up(self, system)?.inspect(|note| eprintln!("{note}")));
        }
        // The reference's MB/s in each row of `Kind::Flow`, by its partitions.
        let mut flows = BTreeMap::new();
        for mut row in self.selection.rows.iter().copied() {
            let at_full_speed = Row { kind: Kind::Flow, ..row };
            let records = |mb: f64| (mb * 1e6) as usize / row.record_bytes;
            match (&mut row.kind, flows.get(&row.partitions)) {
                (Kind::Latency { rate }, _) => *rate = records(self.top_rate(systems, MAXIMUM_LOAD)? / 10.0),
                (Kind::FlowLatency { rate }, Some(top)) => *rate = records(top / 2.0),
                (Kind::FlowLatency { rate }, None) => *rate = records(self.top_rate(systems, at_full_speed)? / 2.0),
                _ => {}
            }
            // Syncing makes no difference to reading.
            let systems: Vec<_> =
                systems.iter().filter(|it| !row.reads() || it.broker != Broker::SyncedKafka).collect();
            // A topic at its limit frees files long after a trial, so it must be gone before another system's turn.
            let together = if row.kind == Kind::Retention { 1 } else { systems.len() };
            let cells = systems.chunks(together).map(|systems| self.take_turns(row, systems, self.selection.rounds));
            let cells = cells.collect::<anyhow::Result<Vec<_>>>()?.concat();
            if row.kind == Kind::Flow {
                let reference = systems.iter().position(|it| it.name == self.selection.reference()).unwrap_or(0);
                flows.insert(row.partitions, median(cells[reference].iter().map(|cell| cell.result)));
            }
            table::print_row(&row, &systems, &cells, self.selection.reference());
        }
        Ok(notes)
    }

    /// The MB per second that the reference reaches.
    fn top_rate(&self, systems: &[System<'_>], row: Row) -> anyhow::Result<f64> {
        let reference = systems.iter().find(|it| it.name == self.selection.reference()).unwrap_or(&systems[0]);
        Ok(self.take_turns(row, &[reference], 1)?[0][0].result)
    }

    fn warm_up_kafka(&self, loads: &mut [Load<'_>]) -> anyhow::Result<()> {
        // Filling a topic to its limit has run that row's load already.
        let is_cold = |load: &&mut Load<'_>| load.system.broker == Broker::Kafka && load.row.kind != Kind::Retention;
        loads.iter_mut().filter(is_cold).try_for_each(warm_up_row)?;
        self.disk.settle();
        Ok(())
    }

    /// Returns the cells of each system. They take turns, so that what the machine does meanwhile hits all of them.
    fn take_turns(&self, row: Row, systems: &[&System<'_>], rounds: usize) -> anyhow::Result<Vec<Vec<Cell>>> {
        let mut loads = systems.iter().map(|it| Load::prepare(self, it, row)).collect::<anyhow::Result<Vec<_>>>()?;
        if row.reads() {
            // The warm-up has no large fetches, so the first reading does not count.
            loads.iter_mut().try_for_each(|load| load.run(self.selection.seconds).map(drop))?;
        }
        self.warm_up_kafka(&mut loads)?;
        let mut cells = vec![Vec::new(); systems.len()];
        for at in (0..rounds).flat_map(|_| 0..systems.len()) {
            if make_room(self, &mut loads)? {
                self.warm_up_kafka(&mut loads)?;
            }
            cells[at].push(measure(&mut loads[at])?);
        }
        delete(self, &loads)?;
        Ok(cells)
    }
}
