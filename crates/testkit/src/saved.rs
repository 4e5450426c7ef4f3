//! The ways in which people save a text file.

use std::fs;
use std::path::Path;

/// Copies `file` to `saved/WAY/FILE` for each line end and encoding. Returns each `saved/WAY`. Paths are below `folder`.
///
/// # Errors
/// The disk's.
pub fn save_in_every_way(folder: &Path, file: &str) -> anyhow::Result<Vec<String>> {
    let text = fs::read_to_string(folder.join(file))?;
    let text = text.trim_end();
    let mut ways = Vec::new();
    for (ends, end, last) in [("lf", "\n", "\n"), ("crlf", "\r\n", "\r\n"), ("cr", "\r", "\r"), ("open", "\n", "")] {
        for (marked, mark) in [("plain", ""), ("marked", "\u{feff}")] {
            let text = format!("{mark}{}{last}", text.replace('\n', end));
            for (encoding, bytes) in [
                ("utf8", text.clone().into_bytes()),
                ("utf16le", text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
                ("utf16be", text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
            ] {
                let way = format!("saved/{encoding}-{marked}-{ends}");
                fs::create_dir_all(folder.join(&way))?;
                fs::write(folder.join(&way).join(file), bytes)?;
                ways.push(way);
            }
        }
    }
    Ok(ways)
}
