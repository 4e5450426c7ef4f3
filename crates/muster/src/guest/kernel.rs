//! `muster image fetch-kernel`, which needs no node.

use std::path::PathBuf;

use clap::ArgMatches;
use serde_json::json;

use crate::activity::during;
use crate::{output, remote};

pub(super) fn fetch(args: &ArgMatches) -> anyhow::Result<()> {
    let directory = args.get_one::<PathBuf>("dir").expect("the argument is required");
    let mirror = args.get_one::<String>("mirror").map(String::as_str);
    let kernel = during("fetching the guest kernel", || node::fetch_kernel(directory, mirror))?.display().to_string();
    let text =
        format!("the guest kernel is {kernel}; copy its whole directory to a host, and name it there with --kernel");
    output::print_result(remote::format(args), &json!({ "kernel": kernel }), text)
}
