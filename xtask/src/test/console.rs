//! The browser tests of the console. They share a browser and a cluster, so they run as one job.

use std::path::Path;

use super::job::{Harness, Job};
use super::schedule::Lane;

/// The name of the job, and the value of `--package` that selects it.
pub const NAME: &str = "console";

pub fn job(root: &Path, target: &Path) -> (Lane, Job) {
    // pytest shortens the reasons of skipped tests to the width of the terminal.
    let mut environment = vec![("COLUMNS", "200".into())];
    if std::env::var_os("MUSTER_BIN").is_none() {
        environment.push(("MUSTER_BIN", target.join("debug/muster").into()));
    }
    let job = Job {
        name: NAME.to_owned(),
        harness: Harness::Pytest,
        program: root.join("scripts/console"),
        arguments: vec![target.join("console").into(), "test".into(), "--verbose".into(), "--color=no".into()],
        directory: root.to_owned(),
        environment,
    };
    (Lane::Clusters, job)
}
