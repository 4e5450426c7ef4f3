//! The tests in Python: the console's in a browser, and the query engine's. Each set shares its clusters, and runs as one job.

use std::path::Path;

use super::conditions::{Condition, Suite};
use super::job::{Harness, Job};
use super::schedule::Lane;

/// A folder of tests, and the script that runs them.
pub struct Set {
    /// The name of the job and of its script, and the value of `--package` that selects it.
    pub name: &'static str,
    /// The script's folder in the target directory.
    folder: &'static str,
    /// The suite that runs all of its tests. Without a suite, it runs the short ones.
    pub suite: Suite,
    pub needs: Option<Condition>,
}

pub const SETS: [Set; 2] = [
    Set { name: "console", folder: "console", suite: Suite::Long, needs: None },
    Set { name: "query", folder: "", suite: Suite::Sql, needs: Some(Condition::QueryEngine) },
];

impl Set {
    pub fn job(&self, root: &Path, target: &Path) -> (Lane, Job) {
        // pytest shortens the reasons of skipped tests to the width of the terminal.
        let mut environment = vec![("COLUMNS", "400".into())];
        if std::env::var_os("MUSTER_BIN").is_none() {
            environment.push(("MUSTER_BIN", target.join("debug/muster").into()));
        }
        let job = Job {
            name: self.name.to_owned(),
            harness: Harness::Pytest,
            program: root.join("scripts").join(self.name),
            arguments: vec![target.join(self.folder).into(), "test".into(), "--verbose".into(), "--color=no".into()],
            directory: root.to_owned(),
            environment,
        };
        (Lane::Clusters, job)
    }
}
