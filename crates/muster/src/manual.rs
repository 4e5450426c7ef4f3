//! `muster man`: the command line, described for man(1).

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::{ArgMatches, Command};

use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use serde_json::json;

use crate::{remote, terminal};

/// `muster man DIR`.
pub(crate) fn man(command: Command, args: &ArgMatches) -> anyhow::Result<()> {
    let dir = args.get_one::<PathBuf>("dir").context("name a directory")?;
    let mut command = command.disable_help_subcommand(true);
    command.build();
    let pages = std::fs::create_dir_all(dir).and_then(|()| write_pages(&command, dir));
    let pages = pages.with_context(|| format!("cannot write to {}", dir.display()))?;
    let text = format!("wrote {pages} pages to {}", dir.display());
    terminal::tell(remote::format(args), "written", json!({ "pages": pages }), text)
}

/// Writes the pages of a command and of those below it, and counts them.
fn write_pages(command: &Command, dir: &Path) -> std::io::Result<usize> {
    // The library would run the examples together as one paragraph.
    let man = Man::new(command.clone().after_help(None::<&str>).after_long_help(None::<&str>));
    let man = man.source(concat!("muster ", env!("CARGO_PKG_VERSION"))).manual("Muster Manual");
    let mut page = Vec::new();
    man.render(&mut page)?;
    if let Some(examples) = command.get_after_help().map(ToString::to_string) {
        let mut roff = Roff::new();
        roff.control("SH", ["EXAMPLES"]);
        for line in examples.lines().map(str::trim).filter(|line| !matches!(*line, "" | "Examples:")) {
            match line.split_once("  ") {
                Some((typed, does)) => roff.control("TP", []).text([roman(typed)]).text([roman(does.trim())]),
                None => roff.control("PP", []).text([roman(line)]),
            };
        }
        page.write_all(roff.render().as_bytes())?;
    }
    std::fs::write(dir.join(man.get_filename()), page)?;
    let mut below = command.get_subcommands().filter(|command| !command.is_hide_set());
    below.try_fold(1, |pages, command| Ok(pages + write_pages(command, dir)?))
}
