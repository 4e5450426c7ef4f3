//! Requests that are well-formed and mean nothing, for tests: random bytes would seldom get past the check of their shape.

use base::SplitMix64;

use super::{Field, Shape};
use crate::versions::Supported;

/// Few, so that requests meet the topics and groups of earlier ones.
const TEXTS: &[&str] = &[
    "t",
    "t",
    "t",
    "g",
    "g",
    "",
    "1",
    "-1",
    "consumer",
    "client-id",
    "retention.ms",
    "muster.events",
    "(",
    "\0\u{e9}",
];
const NUMBERS: &[i64] = &[0, 0, 0, 1, 1, 1, -1, -1, -1, 2, 4, -2, 7_000, i64::MAX, i64::MIN];

/// A frame without its length.
pub(crate) fn request(kind: &Supported, version: i16, random: &mut SplitMix64) -> Vec<u8> {
    let out = [(kind.api as i16).to_be_bytes(), version.to_be_bytes(), [0, 0], [0, 1], [0xff, 0xff]].concat();
    let mut writer = Writer { out, random, version, flexible: kind.is_flexible(version) };
    writer.fields(&[]);
    writer.fields(kind.fields);
    writer.out
}

#[cfg(test)]
pub(super) fn body(fields: &[Field], flexible: bool, random: &mut SplitMix64) -> Vec<u8> {
    let mut writer = Writer { out: Vec::new(), random, version: 0, flexible };
    writer.fields(fields);
    writer.out
}

struct Writer<'a> {
    out: Vec<u8>,
    random: &'a mut SplitMix64,
    version: i16,
    flexible: bool,
}

impl Writer<'_> {
    fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.random.below(of.len() as u64) as usize]
    }

    fn fields(&mut self, fields: &[Field]) {
        let version = self.version;
        fields.iter().filter(|it| (it.since..=it.until).contains(&version)).for_each(|it| self.shape(&it.shape));
        if self.flexible {
            // Now and then a tagged field, known to the decoder or not, and of any size.
            let (tag, bytes) = (self.pick(&[0, 1, 99]), self.pick(&[0, 1, 8, 13, 16]));
            match self.random.below(20) {
                0 => self.out.extend([1, tag, bytes].into_iter().chain(vec![0; bytes.into()])),
                _ => self.out.push(0),
            }
        }
    }

    fn shape(&mut self, shape: &Shape) {
        match shape {
            Shape::Fixed(bytes) => self.numbers(*bytes),
            Shape::Text | Shape::Blob => {
                let text = self.pick(TEXTS).as_bytes();
                let length = self.length(text.len(), if matches!(shape, Shape::Text) { 2 } else { 4 });
                self.out.extend(&text[..length]);
            }
            Shape::FixedArray(bytes) => self.array(&Shape::Fixed(*bytes)),
            Shape::TextArray => self.array(&Shape::Text),
            Shape::StructArray(fields) => self.array(&Shape::Struct(fields)),
            Shape::Struct(fields) => self.fields(fields),
            Shape::OptionalStruct(_) if self.pick(&[true, false]) => self.out.push(0xff),
            Shape::OptionalStruct(fields) => {
                self.out.push(1);
                self.fields(fields);
            }
            Shape::Tagged(..) => {}
        }
    }

    fn array(&mut self, element: &Shape) {
        let count = self.pick(&[0, 1, 1, 1, 2, 3]);
        (0..self.length(count, 4)).for_each(|_| self.shape(element));
    }

    fn numbers(&mut self, mut bytes: usize) {
        while bytes > 0 {
            let (width, number) = (self.pick(&[4, 4, 8]).min(1 << bytes.ilog2()), self.pick(NUMBERS));
            let from = if [i64::MIN, i64::MAX].contains(&number) { 0 } else { 8 - width };
            self.out.extend(&number.to_be_bytes()[from..from + width]);
            bytes -= width;
        }
    }

    /// Writes a small length, or now and then null; how much has to follow.
    fn length(&mut self, length: usize, width: usize) -> usize {
        let length = if self.random.below(16) == 0 { -1 } else { length as i32 };
        match self.flexible {
            true => self.out.push((length + 1) as u8),
            false => self.out.extend(&length.to_be_bytes()[4 - width..]),
        }
        length.max(0) as usize
    }
}
