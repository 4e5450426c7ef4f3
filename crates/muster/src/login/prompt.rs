//! Asking for a user name or a secret, at a terminal or through a pipe.

use std::io::{self, BufRead, IsTerminal, Read, Write, stderr, stdin};

use anyhow::bail;
use textfiles::files;

use crate::guest::tty::RawMode;
use crate::terminal::misuse;

const ANSWER_BYTES_MAX: u64 = 16 << 10;

pub(super) fn user() -> anyhow::Result<String> {
    if !stdin().is_terminal() {
        bail!(misuse("say how to log in: --invitation SECRET, or --user NAME with the password on standard input"));
    }
    write!(stderr(), "user: ")?;
    let mut line = String::new();
    stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut line)?;
    Ok(line.trim().to_owned())
}

/// The first line of standard input. A terminal does not show it.
pub(super) fn secret(what: &str) -> anyhow::Result<String> {
    let Some(raw) = RawMode::enter() else { return piped_secret(what, stdin()) };
    write!(stderr(), "{what}: ")?;
    let bytes = typed(stdin().lock().take(ANSWER_BYTES_MAX + 1))?;
    drop(raw);
    writeln!(stderr())?;
    piped_secret(what, &bytes[..])
}

pub(crate) fn piped_secret(what: &str, input: impl Read) -> anyhow::Result<String> {
    let text = files::read_at_most(input, ANSWER_BYTES_MAX).and_then(|bytes| files::text(&bytes));
    let text = text.map_err(|error| misuse(format!("cannot read the {what}: {error}")))?;
    let line = text.split(['\n', '\r']).next().filter(|line| !line.is_empty()).map(str::to_owned);
    line.ok_or_else(|| misuse(format!("no {what} was given: type it, or pass it on standard input")))
}

/// A line from a raw terminal; nothing after Ctrl-C or Ctrl-D. As a signal, Ctrl-C would leave the echo switched off.
fn typed(keys: impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    for key in keys.bytes() {
        match key? {
            b'\r' | b'\n' => return Ok(line),
            0x03 | 0x04 => break,
            // Ctrl-U.
            0x15 => line.clear(),
            // Backspace removes all bytes of a character.
            0x08 | 0x7f => while line.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {},
            key => line.push(key),
        }
    }
    Ok(Vec::new())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_password_can_be_corrected_or_abandoned() {
        assert_eq!(super::typed("x\x15aä\x7fb\rc".as_bytes()).unwrap(), b"ab");
        assert_eq!(super::typed("ab\x03\r".as_bytes()).unwrap(), b"");
    }
}
