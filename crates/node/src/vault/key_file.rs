//! The file named by `secrets_key_file`.

use std::io::Read;
use std::path::Path;

use crate::error::NodeError;

const BYTES: std::ops::RangeInclusive<usize> = 32..=4_096;

/// Its text, the same however an editor has saved it.
pub(super) fn read(path: &Path) -> Result<String, NodeError> {
    let refused = |why: String| NodeError::Config(format!("cannot use the secrets key file {}: {why}", path.display()));
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(4 * *BYTES.end() as u64).read_to_end(&mut bytes))
        .map_err(|error| refused(error.to_string()))?;
    let text: String = rpc::decode_text(&bytes).split_whitespace().collect();
    if !BYTES.contains(&text.len()) || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        let (least, most) = BYTES.into_inner();
        return Err(refused(format!(
            "it must hold {least} to {most} printable ASCII characters, as from `head -c 32 /dev/urandom | base64`"
        )));
    }
    Ok(text)
}
