//! `muster image fetch-kernel`, which needs no node.

use std::path::PathBuf;

use clap::ArgMatches;
use frontends::render::{self, Format};
use serde_json::json;

use crate::activity::during;
use crate::{remote, terminal};

pub(super) fn fetch(args: &ArgMatches) -> anyhow::Result<()> {
    let directory = args.get_one::<PathBuf>("dir").expect("the argument is required");
    let mirror = args.get_one::<String>("mirror").map(String::as_str);
    let kernel = during("fetching the guest kernel", || node::fetch_kernel(directory, mirror))?.display().to_string();
    terminal::print(match remote::format(args) {
        Format::Human => {
            format!("the guest kernel is {kernel}; copy its whole directory to a host, and name it there with --kernel")
        }
        format => render::document(&json!({ "kernel": kernel }), format),
    })
}
