//! Text files, however an editor has saved them: in UTF-8 or UTF-16, with or without a byte-order mark.

/// The text of a file. Letters outside ASCII in another code page become U+FFFD.
#[must_use]
pub fn decode_text(bytes: &[u8]) -> String {
    match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => from_bytes(text),
        [0xff, 0xfe, text @ ..] => from_utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => from_utf16(text, u16::from_be_bytes),
        // Without a mark: such a file begins with ASCII, of which UTF-16 has every other byte zero.
        [1..=0xff, 0, ..] => from_utf16(bytes, u16::from_le_bytes),
        [0, 1..=0xff, ..] => from_utf16(bytes, u16::from_be_bytes),
        _ => from_bytes(bytes),
    }
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units = bytes.as_chunks().0.iter().copied().map(unit);
    char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
}

/// UTF-8, or a code page of Windows: in all of these quotes and the no-break space have the same place.
fn from_bytes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|byte| match byte {
            0x91 => '\u{2018}',
            0x92 => '\u{2019}',
            0x93 => '\u{201c}',
            0x94 => '\u{201d}',
            0xa0 => '\u{a0}',
            _ => char::REPLACEMENT_CHARACTER,
        }));
    }
    text
}

/// PEM with each section on lines of its own. Parsers silently skip a section that `cat` has put behind a byte order mark, or
/// behind a file without a last line end.
#[must_use]
pub fn plain_pem(text: &str) -> String {
    let text = text.replace('\u{feff}', "").replace("\r\n", "\n").replace('\r', "\n");
    text.replace("----------BEGIN ", "-----\n-----BEGIN ")
}
