//! A shortcut for records that one program wrote: they differ only in their values, so the text between those is compared
//! and not parsed. Any other record is left to the parser.

use jiter::Jiter;

use super::Fields;

/// Records that are left to the parser after a miss, so that irregular topics pay little for the attempts.
const PAUSE_RECORDS: usize = 32;
const ONES: u64 = u64::MAX / 0xff;

/// A value that needs no parser.
#[derive(Clone, Copy)]
pub(super) enum Simple<'a> {
    Integer(i64),
    Text(&'a [u8]),
}

#[derive(Default)]
pub(super) struct Layout {
    /// The text before each value, and the value's place among the wanted fields.
    members: Vec<(Vec<u8>, Option<usize>)>,
    /// The text after the last value. It is empty while there is no layout.
    end: Vec<u8>,
    pause: usize,
}

impl Layout {
    /// Returns false, and leaves the row empty, unless the record is valid and all of its values fit.
    pub fn read(&mut self, fields: &mut Fields, row: usize, json: &[u8]) -> bool {
        if self.pause > 0 {
            self.pause -= 1;
            return false;
        }
        if (!self.end.is_empty() || self.learn(fields, json).is_some()) && self.apply(fields, row, json).is_some() {
            return true;
        }
        fields.resize(row);
        *self = Layout { pause: PAUSE_RECORDS, ..Layout::default() };
        false
    }

    fn learn(&mut self, fields: &Fields, text: &[u8]) -> Option<()> {
        let mut json = Jiter::new(text);
        let mut start = 0;
        let mut next = json.next_object().ok()?;
        while let Some(place) = next.map(|name| fields.position(name)) {
            json.peek().ok()?;
            self.members.push((json.slice_to_current(start).to_vec(), place));
            json.next_skip().ok()?;
            start = json.current_index();
            next = json.next_key().ok()?;
        }
        self.end = text[start..].to_vec();
        json.finish().ok()
    }

    fn apply(&self, fields: &mut Fields, row: usize, mut json: &[u8]) -> Option<()> {
        for (before, place) in &self.members {
            json = json.strip_prefix(&before[..])?;
            let simple = simple(json);
            let length = match (place, simple) {
                (Some(at), _) => fields.set_value(*at, row, json, simple)?,
                (None, Some((_, length))) => length,
                (None, None) => {
                    let mut parser = Jiter::new(json);
                    parser.next_skip().ok()?;
                    parser.current_index()
                }
            };
            if simple.is_none() {
                std::str::from_utf8(&json[..length]).ok()?;
            }
            json = &json[length..];
        }
        (json == self.end).then_some(())
    }
}

/// A string of ASCII without escapes, or a natural number of up to 18 digits, with its length.
#[inline]
fn simple(json: &[u8]) -> Option<(Simple<'_>, usize)> {
    if let [b'"', text @ ..] = json {
        let length = plain_length(text);
        return (text.get(length) == Some(&b'"')).then(|| (Simple::Text(&text[..length]), length + 2));
    }
    let mut number = 0;
    for (at, byte) in json.iter().enumerate() {
        match byte {
            b'0'..=b'9' if at < 18 => number = number * 10 + i64::from(byte - b'0'),
            b',' | b'}' if at == 1 || at > 1 && json[0] != b'0' => return Some((Simple::Integer(number), at)),
            _ => break,
        }
    }
    None
}

/// The number of bytes before the first quote, backslash, control character or non-ASCII byte. It tests eight at a time.
#[inline]
fn plain_length(text: &[u8]) -> usize {
    let (words, rest) = text.as_chunks();
    for (at, word) in words.iter().map(|word| u64::from_le_bytes(*word)).enumerate() {
        let equals = |byte: u8| (word ^ (ONES * u64::from(byte))).wrapping_sub(ONES);
        let special = (word | word.wrapping_sub(ONES * 0x20) | equals(b'"') | equals(b'\\')) & (ONES * 0x80);
        if special != 0 {
            return 8 * at + special.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len() + rest.iter().take_while(|byte| matches!(byte, 0x20..0x80) && !matches!(byte, b'"' | b'\\')).count()
}
