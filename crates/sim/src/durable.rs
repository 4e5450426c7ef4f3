//! The bytes of a virtual file that a crash cannot take.

use std::borrow::Cow;
use std::ops::Range;

/// Pages are compressed singly, so that a small read unpacks little.
const PAGE_BYTES: usize = 32 << 10;

/// A file is stored only up to its last written page. The rest reads as zeros.
#[derive(Default, Clone, Debug)]
pub struct Durable {
    pub len: usize,
    /// A byte in which a bit has flipped, and which.
    pub flipped: Option<(usize, u8)>,
    pages: Vec<Page>,
}

/// A page is stored only up to its last written byte.
#[derive(Default, Clone, Debug)]
struct Page {
    written: Vec<u8>,
    form: Form,
}

#[derive(Default, Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    #[default]
    Changed,
    Unchanged,
    Compressed,
}

impl Page {
    fn written(&self) -> Cow<'_, [u8]> {
        match self.form {
            Form::Compressed => {
                lz4_flex::block::decompress_size_prepended(&self.written).expect("it was packed here").into()
            }
            _ => Cow::Borrowed(&self.written),
        }
    }

    fn written_mut(&mut self) -> &mut Vec<u8> {
        if self.form == Form::Compressed {
            self.written = self.written().into_owned();
        }
        self.form = Form::Changed;
        &mut self.written
    }

    fn pack_if_unchanged(&mut self) {
        if self.form == Form::Unchanged {
            // The compressor's buffer is as large as its input.
            self.written = lz4_flex::block::compress_prepend_size(&self.written).as_slice().to_vec();
        }
        self.form = if self.form == Form::Changed { Form::Unchanged } else { Form::Compressed };
    }
}

/// The pages that hold these bytes of a file, each with the range within it.
fn pages_of(start: usize, end: usize) -> impl Iterator<Item = (usize, Range<usize>)> {
    (start / PAGE_BYTES..end.div_ceil(PAGE_BYTES)).map(move |number| {
        let first = number * PAGE_BYTES;
        (number, start.saturating_sub(first)..PAGE_BYTES.min(end - first))
    })
}

impl Durable {
    pub fn zeros(len: usize) -> Self {
        Durable { len, ..Durable::default() }
    }

    pub fn pack_if_unchanged(&mut self) {
        self.pages.iter_mut().for_each(Page::pack_if_unchanged);
    }

    /// The bytes from `start` to `end`, as far as there are so many.
    pub fn read(&self, start: usize, end: usize) -> Vec<u8> {
        let (start, end) = (start.min(self.len), end.min(self.len));
        let mut out = Vec::with_capacity(end.saturating_sub(start));
        for (number, range) in pages_of(start, end) {
            let written = self.pages.get(number).map(Page::written).unwrap_or_default();
            let filled = out.len() + range.len();
            out.extend_from_slice(&written[range.start.min(written.len())..range.end.min(written.len())]);
            out.resize(filled, 0);
        }
        out
    }

    pub fn put(&mut self, offset: usize, mut data: &[u8]) {
        let end = offset + data.len();
        self.len = self.len.max(end);
        self.pages.resize_with(self.pages.len().max(end.div_ceil(PAGE_BYTES)), Page::default);
        for (number, range) in pages_of(offset, end) {
            let written = self.pages[number].written_mut();
            written.resize(written.len().max(range.end), 0);
            let part = data.split_off(..range.len()).expect("the ranges add up to the data");
            written[range].copy_from_slice(part);
        }
        self.flipped = self.flipped.filter(|(flipped, _)| !(offset..end).contains(flipped));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packed_file_is_smaller_and_can_be_read_and_changed() {
        let mut file = Durable::zeros(5 * PAGE_BYTES);
        let at = 2 * PAGE_BYTES - 1;
        file.put(at, b"one");
        (0..3).for_each(|_| file.pack_if_unchanged());
        assert!(file.pages.iter().all(|page| page.written.len() < 200));
        assert_eq!(file.read(at - 1, at + 4), b"\0one\0");
        file.put(at + 2, b"ly");
        assert_eq!(file.read(0, usize::MAX), [&vec![0; at], &b"only"[..], &vec![0; file.len - at - 4]].concat());
    }
}
