//! The bytes of a virtual file that a crash cannot take.

use std::borrow::Cow;

/// A file is stored only up to its last written byte. The rest reads as zeros.
#[derive(Default, Clone, Debug)]
pub struct Durable {
    pub len: usize,
    /// A byte in which a bit has flipped, and which.
    pub flipped: Option<(usize, u8)>,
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

impl Durable {
    pub fn zeros(len: usize) -> Self {
        Durable { len, ..Durable::default() }
    }

    fn written(&self) -> Cow<'_, [u8]> {
        match self.form {
            Form::Compressed => lz4_flex::decompress_size_prepended(&self.written).expect("it was packed here").into(),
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

    pub fn pack_if_unchanged(&mut self) {
        if self.form == Form::Unchanged {
            // The compressor's buffer is as large as its input.
            self.written = lz4_flex::compress_prepend_size(&self.written).as_slice().to_vec();
        }
        self.form = if self.form == Form::Changed { Form::Unchanged } else { Form::Compressed };
    }

    /// The bytes from `start` to `end`, as far as there are so many.
    pub fn read(&self, start: usize, end: usize) -> Vec<u8> {
        let (start, end) = (start.min(self.len), end.min(self.len));
        let written = self.written();
        let mut out = Vec::with_capacity(end.saturating_sub(start));
        out.extend_from_slice(&written[start.min(written.len())..end.min(written.len())]);
        out.resize(end.saturating_sub(start), 0);
        out
    }

    pub fn put(&mut self, offset: usize, data: &[u8]) {
        let end = offset + data.len();
        self.len = self.len.max(end);
        let written = self.written_mut();
        if written.len() < end {
            written.resize(end, 0);
        }
        written[offset..end].copy_from_slice(data);
        self.flipped = self.flipped.filter(|(flipped, _)| !(offset..end).contains(flipped));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packed_file_is_smaller_and_can_be_read_and_changed() {
        let mut file = Durable::zeros(10_000);
        file.put(5_000, b"one");
        (0..3).for_each(|_| file.pack_if_unchanged());
        assert!(file.written.len() < 100);
        assert_eq!(file.read(4_999, 5_004), b"\0one\0");
        file.put(5_002, b"ly");
        assert_eq!(file.read(4_999, 5_005), b"\0only\0");
    }
}
