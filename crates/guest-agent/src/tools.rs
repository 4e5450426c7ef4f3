//! What the agent's binary does as a short-lived process: `modprobe`, and the guest's end of `muster vm cp`.

use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::os::fd::AsFd;
use std::path::Path;
use std::process::ExitCode;

use crate::error::Error;
use crate::modules;

const BUFFER_BYTES: usize = 64 << 10;

/// None if it was called as the agent.
pub fn run() -> Option<ExitCode> {
    let words: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let outcome = match words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [name, arguments @ ..] if name.ends_with("modprobe") => modprobe(arguments).map_err(io::Error::other),
        [] | [_] => return None,
        [_, "pack", source] => pack(Path::new(source)),
        [_, "unpack", target, name] => {
            filecopy::unpack(BufReader::with_capacity(BUFFER_BYTES, io::stdin()), Path::new(target), name)
        }
        _ => Err(io::Error::other("usage: muster-agent [pack PATH | unpack PATH NAME]")),
    };
    Some(outcome.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}

fn modprobe(arguments: &[&str]) -> Result<(), Error> {
    if arguments.iter().any(|word| matches!(*word, "-r" | "--remove") || word.contains('=')) {
        return Err(Error::ModprobeUsage);
    }
    arguments.iter().filter(|word| !word.starts_with('-')).try_for_each(|name| modules::load(name))
}

fn pack(source: &Path) -> io::Result<()> {
    // `Stdout` would search the data for the ends of lines.
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    for path in filecopy::pack(source, BufWriter::with_capacity(BUFFER_BYTES, stdout))? {
        eprintln!("skipped the special file {}", path.display());
    }
    Ok(())
}
