//! Passes on the progress of a build line by line, without its secrets, and remembers why it failed.

use std::io::{self, Write};

/// BuildKit cuts a step's output long before this.
const LINE_BYTES_MAX: usize = 4 << 20;
/// Shorter lines of a secret, such as the braces of JSON, tell nothing and occur everywhere.
const HIDDEN_BYTES_MIN: usize = 4;

pub(super) struct Transcript<W> {
    out: W,
    /// The longest first, because one may contain another.
    hidden: Vec<String>,
    line: Vec<u8>,
    /// BuildKit's last word on a failure.
    pub error: Option<String>,
    pub saw_full_disk: bool,
}

impl<W: Write> Transcript<W> {
    pub fn new<'a>(out: W, secrets: impl Iterator<Item = &'a Vec<u8>>) -> Transcript<W> {
        let lines = secrets.flat_map(|secret| secret.split(|byte| *byte == b'\n'));
        let mut hidden: Vec<_> = lines
            .map(|line| String::from_utf8_lossy(line).trim().to_owned())
            .filter(|line| line.len() >= HIDDEN_BYTES_MIN)
            .collect();
        hidden.sort_by_key(|line| std::cmp::Reverse(line.len()));
        Transcript { out, hidden, line: Vec::new(), error: None, saw_full_disk: false }
    }

    fn end_line(&mut self) {
        let line = String::from_utf8_lossy(&std::mem::take(&mut self.line)).into_owned();
        let line = self.hidden.iter().fold(line, |line, secret| line.replace(secret, "(hidden)"));
        self.saw_full_disk |= line.to_lowercase().contains("no space left on device");
        if let Some(error) = line.strip_prefix("error: ") {
            self.error = Some(error.trim_start_matches("failed to solve: ").trim().to_owned());
        } else {
            // A build goes on without a reader.
            let _ = self.out.write_all(line.as_bytes());
        }
    }
}

impl<W: Write> Write for Transcript<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(piece);
            if piece.ends_with(b"\n") || self.line.len() > LINE_BYTES_MAX {
                self.end_line();
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_hidden_wherever_the_output_is_cut() {
        let output = b"#5 {\n#5 open sesame!\nerror: failed to solve: sesame\n";
        for size in 1..output.len() {
            let mut transcript = Transcript::new(Vec::new(), [b"{\r\n sesame\r\nopen sesame".to_vec()].iter());
            output.chunks(size).for_each(|chunk| transcript.write_all(chunk).unwrap());
            assert_eq!(transcript.out, b"#5 {\n#5 (hidden)!\n");
            assert_eq!(transcript.error.unwrap(), "(hidden)");
        }
    }
}
