//! `make install`: what `make build` has built is installed without Rust, stripped, and removed again.

use std::path::Path;
use std::process::{Command, Output};

/// Runs make in a copy of the project in which `cargo` is no command.
fn make(project: &Path, words: &[&str]) -> Output {
    let destination = project.join("root");
    Command::new("make")
        .current_dir(project)
        .args(words)
        .args(["CARGO=no-cargo-here", "PREFIX=/usr"])
        .arg(format!("DESTDIR={}", destination.display()))
        .env_remove("CARGO_TARGET_DIR")
        .env_remove("MAKEFLAGS")
        .output()
        .unwrap()
}

#[test]
fn a_built_muster_is_installed_without_cargo() {
    let dir = tempfile::tempdir().unwrap();
    let project = dir.path();
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for file in ["Makefile", "Cargo.toml", "Cargo.lock"] {
        std::fs::copy(repository.join(file), project.join(file)).unwrap();
    }
    std::fs::create_dir_all(project.join("crates/muster/src")).unwrap();
    std::fs::write(project.join("crates/muster/src/main.rs"), "").unwrap();
    let missing = make(project, &["install"]);
    let said = String::from_utf8_lossy(&missing.stderr).into_owned();
    assert!(!missing.status.success() && said.contains("run `make build`"), "{said}");

    std::fs::create_dir_all(project.join("target/release")).unwrap();
    std::fs::copy(env!("CARGO_BIN_EXE_muster"), project.join("target/release/muster")).unwrap();
    let done = make(project, &["install"]);
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let installed = project.join("root/usr/bin/muster");
    let version = Command::new(&installed).arg("version").output().unwrap();
    assert!(version.stdout.starts_with(b"muster "), "{version:?}");
    let size = |path: &Path| std::fs::metadata(path).unwrap().len();
    assert!(size(&installed) < size(&project.join("target/release/muster")), "it is not stripped");

    assert!(make(project, &["uninstall"]).status.success());
    assert!(!installed.exists());
}
