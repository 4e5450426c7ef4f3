//! The entries of one group are scattered over the shared WAL. This index finds them. It takes 16 bytes of memory for
//! each entry, and stores terms as runs.

use std::collections::VecDeque;

use crate::framing::RECORD_HEAD_BYTES;

/// Where a record lies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    pub segment: u64,
    /// The offset of the record's head in the file.
    pub offset: u32,
    /// The length of the payload.
    pub bytes: u32,
}

impl Place {
    /// The bytes of head and payload together.
    pub(crate) fn record_bytes(self) -> usize {
        RECORD_HEAD_BYTES + self.bytes as usize
    }
}

/// The terms of a range of indexes: (first index, term) of each run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TermRuns(VecDeque<(u64, u64)>);

impl TermRuns {
    fn push(&mut self, index: u64, term: u64) {
        if self.0.back().is_none_or(|run| run.1 != term) {
            self.0.push_back((index, term));
        }
    }

    fn truncate(&mut self, from: u64) {
        while self.0.back().is_some_and(|run| run.0 >= from) {
            self.0.pop_back();
        }
    }

    fn trim(&mut self, first: u64) {
        while self.0.get(1).is_some_and(|run| run.0 <= first) {
            self.0.pop_front();
        }
        if let Some(run) = self.0.front_mut() {
            run.0 = run.0.max(first);
        }
    }

    /// As the API shows them.
    pub(crate) fn to_vec(&self) -> Vec<(u64, u64)> {
        self.0.iter().copied().collect()
    }
}

/// The durable log of one group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Log {
    /// First index that stays readable.
    first: u64,
    /// Index of `places[0]`. Above `first` only during recovery, while the segments that hold what is between are known
    /// to be gone because a later record moves `first` beyond it.
    start: u64,
    places: VecDeque<Place>,
    /// The bytes of the records at those places.
    bytes: usize,
    terms: TermRuns,
}

impl Log {
    /// A log without entries; the next one is `next`.
    pub(crate) fn empty(first: u64, next: u64) -> Self {
        Log { first, start: next, places: VecDeque::new(), bytes: 0, terms: TermRuns::default() }
    }

    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    pub(crate) fn next(&self) -> u64 {
        self.start + self.places.len() as u64
    }

    /// Whether every index from `first` on has its place.
    pub(crate) fn is_whole(&self) -> bool {
        self.start <= self.first
    }

    pub(crate) fn entries(&self) -> usize {
        self.places.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The term of an entry, if it still lies at `place`.
    pub(crate) fn term_at(&self, index: u64, place: Place) -> Option<u64> {
        let (_, term) = self.terms().to_vec().into_iter().rfind(|(first, _)| *first <= index)?;
        (self.place(index) == Some(place)).then_some(term)
    }

    pub(crate) fn terms(&self) -> &TermRuns {
        &self.terms
    }

    pub(crate) fn place(&self, index: u64) -> Option<Place> {
        self.places.get(usize::try_from(index.checked_sub(self.start)?).ok()?).copied()
    }

    /// Where each entry lies, from the first on.
    pub(crate) fn places(&self) -> impl Iterator<Item = Place> {
        self.places.iter().copied()
    }

    /// The oldest segment that this log needs.
    pub(crate) fn oldest_segment(&self) -> Option<u64> {
        self.places.front().map(|place| place.segment)
    }

    /// The first index that lies neither in that segment nor in the `further` ones behind it.
    pub(crate) fn beyond_oldest_segment(&self, further: u64) -> u64 {
        let last = self.oldest_segment().unwrap_or(0).saturating_add(further);
        self.beyond_segment(last)
    }

    /// The first index that lies in a later segment than `last`.
    pub(crate) fn beyond_segment(&self, last: u64) -> u64 {
        self.start + self.places.partition_point(|place| place.segment <= last) as u64
    }

    /// Adds an entry; what stood at its index and behind is gone.
    ///
    /// # Errors
    /// If it would leave a gap, or lies before the log.
    pub(crate) fn append(&mut self, index: u64, term: u64, place: Place) -> Result<(), &'static str> {
        if index < self.first {
            return Err("an entry before the start of its log");
        }
        if index > self.next() {
            return Err("an entry that leaves a gap in its log");
        }
        if index < self.next() {
            self.terms.truncate(index);
            let keep = index.saturating_sub(self.start);
            let keep = usize::try_from(keep).expect("below the number of places");
            self.bytes -= self.places.drain(keep..).map(Place::record_bytes).sum::<usize>();
            self.start = self.start.min(index);
        }
        self.places.push_back(place);
        self.bytes += place.record_bytes();
        self.terms.push(index, term);
        Ok(())
    }

    /// Forgets what lies before `first`.
    pub(crate) fn trim(&mut self, first: u64) {
        if first <= self.first {
            return;
        }
        self.first = first;
        while self.start < first
            && let Some(place) = self.places.pop_front()
        {
            self.bytes -= place.record_bytes();
            self.start += 1;
        }
        self.start = self.start.max(first);
        // Otherwise each log would keep the memory of its longest burst.
        self.places.shrink_to(2 * self.places.len());
        if self.places.is_empty() {
            self.terms = TermRuns::default();
        } else {
            self.terms.trim(self.start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(entries: &[(u64, u64)]) -> Log {
        let mut log = Log::empty(2, 2);
        for &(index, term) in entries {
            log.append(index, term, Place { segment: term, offset: index as u32, bytes: 1 }).expect("no gap");
        }
        log
    }

    #[test]
    fn an_entry_takes_sixteen_bytes() {
        assert_eq!(size_of::<Place>(), 16);
    }

    #[test]
    fn a_conflicting_suffix_is_replaced_with_its_terms() {
        let log = log(&[(2, 1), (3, 1), (4, 2), (5, 2), (4, 3)]);
        assert_eq!((log.first(), log.next()), (2, 5));
        assert_eq!(log.terms().to_vec(), [(2, 1), (4, 3)]);
        assert_eq!(log.place(4).map(|place| place.segment), Some(3));
        assert_eq!((log.place(5), log.bytes()), (None, 3 * (RECORD_HEAD_BYTES + 1)));
    }

    #[test]
    fn gaps_and_the_past_are_refused() {
        let mut log = log(&[(2, 1), (3, 1)]);
        let place = Place { segment: 1, offset: 0, bytes: 0 };
        assert!(log.append(5, 1, place).is_err());
        log.trim(3);
        assert!(log.append(2, 1, place).is_err());
    }

    #[test]
    fn trimming_keeps_the_rest_and_its_terms() {
        let mut log = log(&[(2, 1), (3, 1), (4, 2), (5, 2)]);
        log.trim(3);
        assert_eq!(log.terms().to_vec(), [(3, 1), (4, 2)]);
        log.trim(5);
        assert_eq!((log.first(), log.next(), log.terms().to_vec()), (5, 6, vec![(5, 2)]));
        log.trim(9);
        assert_eq!((log.first(), log.next(), log.oldest_segment(), log.bytes()), (9, 9, None, 0));
    }

    #[test]
    fn trimming_returns_the_memory() {
        let mut log = log(&Vec::from_iter((2..10_000).map(|index| (index, 1))));
        log.trim(9_990);
        assert!(log.places.capacity() < 100);
    }

    #[test]
    fn what_lies_in_lost_segments_may_be_missing_only_until_it_is_trimmed() {
        let mut log = Log::empty(2, 5);
        log.append(5, 1, Place { segment: 3, offset: 0, bytes: 0 }).expect("no gap");
        assert!(!log.is_whole());
        log.trim(5);
        assert!(log.is_whole() && log.place(5).is_some());
    }
}
