//! Counts the records that do not fit their table, and remembers the first few.

use std::collections::BTreeMap;

use itertools::Itertools;
use serde::{Deserialize, Serialize};

const PLACES_MAX: usize = 3;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Problems {
    /// By the words that describe them.
    all: BTreeMap<String, Problem>,
    /// A value may fit the types of all records. Parts do not keep this, because their types are no guess.
    #[serde(skip)]
    pub outgrows_sample: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Problem {
    /// `None` if it concerns all fields.
    field: Option<String>,
    count: u64,
    /// Partitions and offsets.
    places: Vec<(u32, i64)>,
}

impl Problems {
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub fn note(&mut self, words: String, field: Option<&str>, place: (u32, i64)) {
        let problem =
            self.all.entry(words).or_insert_with(|| Problem { field: field.map(str::to_owned), ..Problem::default() });
        problem.count += 1;
        if problem.places.len() < PLACES_MAX {
            problem.places.push(place);
        }
    }

    pub fn add(&mut self, other: Problems) {
        self.outgrows_sample |= other.outgrows_sample;
        for (words, new) in other.all {
            let known = self.all.remove(&words).unwrap_or_default();
            let places = known.places.into_iter().chain(new.places).k_smallest(PLACES_MAX).collect();
            self.all.insert(words, Problem { field: new.field, count: known.count + new.count, places });
        }
    }

    /// Those that a reader of these fields meets.
    pub fn of_fields(&self, fields: &[&str]) -> Problems {
        let mut met = self.clone();
        met.all
            .retain(|_, problem| problem.field.as_deref().map_or(!fields.is_empty(), |field| fields.contains(&field)));
        met
    }

    pub fn sentences(&self, topic: &str) -> impl Iterator<Item = String> {
        self.all.iter().map(move |(words, Problem { count, places, .. })| {
            let records = if *count == 1 { "record" } else { "records" };
            let more = if *count > places.len() as u64 { ", ..." } else { "" };
            let places = places.iter().map(|(partition, offset)| format!("{partition}:{offset}")).join(", ");
            format!("{topic}: in {count} {records}, {words} (partition:offset {places}{more})")
        })
    }
}
