//! Builds the test programs with Cargo, and lists their tests.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde::Deserialize;

use super::job::{Harness, Job};
use super::pytest;

/// A built test program.
pub struct Program {
    pub package: String,
    /// `CRATE` for unit tests, `CRATE/PROGRAM` for others.
    pub name: String,
    executable: PathBuf,
    directory: PathBuf,
}

/// A test of a program.
#[derive(PartialEq, Eq, Debug)]
pub struct Test {
    pub name: String,
    /// The text of its `ignore` attribute.
    pub ignored: Option<String>,
}

/// The part of Cargo's message `compiler-artifact` that is needed here.
#[derive(Deserialize)]
struct Artifact {
    manifest_path: PathBuf,
    target: Target,
    profile: Profile,
    executable: PathBuf,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

/// Builds the test programs of `packages`, or of all crates, and the binary that tests of clusters start unless `MUSTER_BIN`
/// names one.
///
/// # Errors
/// If the build fails. Cargo has printed why.
pub fn build(root: &Path, packages: &[String]) -> anyhow::Result<Vec<Program>> {
    let is_python = |package: &String| pytest::SETS.iter().any(|set| set.name == package);
    let starts_clusters = packages.iter().any(|package| package == "testkit" || is_python(package));
    if starts_clusters && std::env::var_os("MUSTER_BIN").is_none() {
        let built = cargo(root).args(["build", "--profile", "test", "--package", "muster"]).status()?;
        ensure!(built.success(), "muster does not build");
    }
    let crates: Vec<_> = packages.iter().filter(|package| !is_python(package)).collect();
    let mut command = cargo(root);
    command.args(["test", "--no-run", "--tests", "--message-format=json-render-diagnostics"]);
    if packages.is_empty() {
        command.arg("--workspace");
    } else if crates.is_empty() {
        return Ok(Vec::new());
    }
    command.args(crates.iter().flat_map(|name| ["--package", name]));
    let output = command.stderr(Stdio::inherit()).output().context("cannot run cargo")?;
    ensure!(output.status.success(), "Cargo cannot build these tests: see above");

    let messages = String::from_utf8_lossy(&output.stdout);
    let artifacts = messages.lines().filter_map(|line| serde_json::from_str::<Artifact>(line).ok());
    let mut programs: Vec<_> = artifacts.filter(|artifact| artifact.profile.test).map(Program::from).collect();
    programs.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(programs)
}

fn cargo(root: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root);
    for name in set_by_cargo_run(std::env::vars_os().map(|(name, _)| name)) {
        command.env_remove(name);
    }
    command
}

/// The variables with which `cargo run` describes the package that it runs.
///
/// Cargo compiles a library again if a variable that its build script reads has changed, and ring's script reads these.
pub fn set_by_cargo_run(names: impl Iterator<Item = OsString>) -> impl Iterator<Item = OsString> {
    let is_one =
        |name: &str| name.starts_with("CARGO_PKG_") || matches!(name, "CARGO_MANIFEST_DIR" | "CARGO_MANIFEST_PATH");
    names.filter(move |name| name.to_str().is_some_and(is_one))
}

impl From<Artifact> for Program {
    fn from(artifact: Artifact) -> Program {
        let mut directory = artifact.manifest_path;
        directory.pop();
        let package = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let is_unit = artifact.target.kind != ["test"] && artifact.target.name.replace('_', "-") == package;
        let name = if is_unit { package.clone() } else { format!("{package}/{}", artifact.target.name) };
        Program { package, name, executable: artifact.executable, directory }
    }
}

impl Program {
    /// Its tests, ignored ones included.
    ///
    /// # Errors
    /// If the program does not list them.
    pub fn tests(&self) -> anyhow::Result<Vec<Test>> {
        let all = self.ask(&["--list", "--format=terse"])?;
        let ignored = self.ask(&["--list", "--format=terse", "--ignored"])?;
        let ignored: Vec<&str> = listed(&ignored).collect();
        // A list does not show the reasons. A run of only the ignored tests does, and executes nothing.
        let reasons = if ignored.is_empty() {
            String::new()
        } else {
            self.ask(&[&["--color=never", "--exact"], ignored.as_slice()].concat())?
        };
        Ok(parse_tests(&all, &ignored, &reasons))
    }

    /// The job that runs one of its tests, whether that is ignored or not.
    pub fn job(&self, name: String, test: &str) -> Job {
        Job {
            name,
            harness: Harness::Libtest,
            program: self.executable.clone(),
            arguments: ["--exact", test, "--include-ignored", "--nocapture", "--color=never"].map(Into::into).into(),
            directory: self.directory.clone(),
            environment: vec![("CARGO_MANIFEST_DIR", self.directory.clone().into())],
        }
    }

    fn ask(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let output = Command::new(&self.executable).args(arguments).stderr(Stdio::inherit()).output();
        let output = output.with_context(|| format!("cannot run {}", self.executable.display()))?;
        ensure!(output.status.success(), "{} does not list its tests: {}", self.name, output.status);
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

fn listed(list: &str) -> impl Iterator<Item = &str> {
    list.lines().filter_map(|line| line.strip_suffix(": test"))
}

fn parse_tests(all: &str, ignored: &[&str], reasons: &str) -> Vec<Test> {
    let reason = |name: &str| {
        let prefix = format!("test {name} ... ignored, ");
        reasons.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap_or_default().to_owned()
    };
    let test = |name: &str| Test { name: name.to_owned(), ignored: ignored.contains(&name).then(|| reason(name)) };
    listed(all).map(test).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_see_what_the_user_set_and_nothing_of_xtasks_own_package() {
        let own = ["CARGO_MANIFEST_DIR", "CARGO_MANIFEST_PATH", "CARGO_PKG_NAME", "CARGO_PKG_VERSION_PRE"];
        let users = ["CARGO", "CARGO_HOME", "CARGO_INCREMENTAL", "CARGO_TARGET_DIR", "CARGO_TERM_COLOR", "PATH"];
        let removed: Vec<_> = set_by_cargo_run(own.iter().chain(&users).map(OsString::from)).collect();
        assert_eq!(removed, own);
    }

    #[test]
    fn a_step_runs_without_them() {
        // A test has this variable, as a program that `cargo run` started has.
        assert!(std::env::var_os("CARGO_MANIFEST_DIR").is_some());
        let command = cargo(Path::new("."));
        assert!(command.get_envs().any(|(name, value)| name == "CARGO_MANIFEST_DIR" && value.is_none()));
    }

    #[test]
    fn an_ignored_test_without_a_reason_stays_ignored() {
        let reasons = "running 2 tests\ntest b ... ignored, needs root\ntest c ... ignored\n";
        let tests = parse_tests("a: test\nb: test\nc: test\n", &["b", "c"], reasons);
        let ignored: Vec<_> = tests.iter().map(|test| test.ignored.as_deref()).collect();
        assert_eq!(ignored, [None, Some("needs root"), Some("")]);
    }

    #[test]
    fn this_program_lists_this_test() {
        let executable = std::env::current_exe().unwrap();
        let program = Program { package: "xtask".into(), name: "xtask".into(), executable, directory: ".".into() };
        let own = Test { name: std::thread::current().name().unwrap().to_owned(), ignored: None };
        assert!(program.tests().unwrap().contains(&own));
    }
}
