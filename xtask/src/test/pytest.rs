//! The tests in Python: the console's in a browser, and the query engine's.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Context;
use itertools::Itertools;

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
    /// Whether its files share clusters. If not, they run side by side in its suite.
    shares_clusters: bool,
}

pub const SETS: [Set; 2] = [
    Set { name: "console", folder: "console", suite: Suite::Long, needs: None, shares_clusters: true },
    Set { name: "query", folder: "", suite: Suite::Sql, needs: Some(Condition::QueryEngine), shares_clusters: false },
];

impl Set {
    /// One job for all of its tests, or one for each file.
    ///
    /// # Errors
    /// If its folder cannot be read.
    pub fn jobs(&self, root: &Path, target: &Path, suite: Option<Suite>) -> anyhow::Result<Vec<(Lane, Job)>> {
        let whole = self.job(root, target);
        if self.shares_clusters || suite.is_none() {
            return Ok(vec![(Lane::Clusters, whole)]);
        }
        let of_file = |file: String| {
            let mut job = whole.clone();
            job.name = format!("{}::{file}", self.name);
            job.arguments.push(format!("tests/{file}").into());
            (Lane::Clusters, job)
        };
        Ok(test_files(&root.join(self.name).join("tests"))?.into_iter().map(of_file).collect())
    }

    fn job(&self, root: &Path, target: &Path) -> Job {
        // pytest shortens the reasons of skipped tests to the width of the terminal.
        let mut environment = vec![("COLUMNS", "400".into())];
        if std::env::var_os("MUSTER_BIN").is_none() {
            environment.push(("MUSTER_BIN", target.join("debug/muster").into()));
        }
        Job {
            name: self.name.to_owned(),
            harness: Harness::Pytest,
            program: root.join("scripts").join(self.name),
            arguments: vec![target.join(self.folder).into(), "test".into(), "--verbose".into(), "--color=no".into()],
            directory: root.to_owned(),
            environment,
        }
    }
}

/// The names of the files that pytest collects there.
fn test_files(folder: &Path) -> anyhow::Result<BTreeSet<String>> {
    let entries = std::fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    names.filter_ok(|name| name.starts_with("test_") && Path::new(name).extension() == Some("py".as_ref())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_suite_of_queries_has_a_job_for_each_file() {
        let names = |set: &Set, suite| -> Vec<String> {
            let jobs = set.jobs(&crate::root(), Path::new("target"), suite).unwrap();
            jobs.into_iter().map(|(_, job)| job.name).collect()
        };
        let [console, query] = &SETS;
        assert_eq!(names(console, Some(Suite::Long)), ["console"]);
        assert_eq!(names(query, None), ["query"]);
        let files = names(query, Some(Suite::Sql));
        assert!(files.contains(&"query::test_duckdb.py".to_owned()), "{files:?}");
        assert!(!files.contains(&"query::conftest.py".to_owned()), "{files:?}");
    }
}
