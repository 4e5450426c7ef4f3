//! `make install`: what `make build` has built is installed without Rust, stripped, and removed again.

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, SystemTime};

/// Runs make in a copy of the project in which `cargo` is no command.
fn make(project: &Path, words: &[&str]) -> Output {
    let destination = project.join("my root");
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
    let folder = project.join("my root/usr/bin");
    std::fs::set_permissions(&folder, Permissions::from_mode(0o775)).unwrap();
    let done = make(project, &["install"]);
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let installed = project.join("my root/usr/bin/muster");
    let version = Command::new(&installed).arg("version").output().unwrap();
    assert!(version.stdout.starts_with(b"muster "), "{version:?}");
    let size = |path: &Path| std::fs::metadata(path).unwrap().len();
    assert!(size(&installed) < size(&project.join("target/release/muster")), "it is not stripped");
    assert_eq!(folder.metadata().unwrap().permissions().mode() & 0o777, 0o775);

    let script = File::create(project.join("crates/muster/build.rs")).unwrap();
    script.set_modified(SystemTime::now() + Duration::from_secs(1)).unwrap();
    assert!(!make(project, &["install"]).status.success(), "a binary that is older than a build script is installed");

    assert!(make(project, &["uninstall"]).status.success());
    assert!(!installed.exists());
}

#[test]
fn a_setup_without_rust_says_so_and_leaves_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let (project, tools) = (dir.path().join("clone"), dir.path().join("tools"));
    std::fs::create_dir_all(project.join("scripts")).unwrap();
    for file in ["Makefile", "Cargo.toml", "scripts/step", "scripts/setup"] {
        std::fs::copy(repository.join(file), project.join(file)).unwrap();
    }
    // A distribution's Rust is among the system's other programs.
    std::fs::create_dir(&tools).unwrap();
    for program in std::fs::read_dir("/usr/bin").unwrap().flatten().filter(|program| program.file_name() != "cargo") {
        std::os::unix::fs::symlink(program.path(), tools.join(program.file_name())).unwrap();
    }
    let mut command = Command::new(tools.join("make"));
    let setup = command.arg("setup").current_dir(&project).env_clear().env("PATH", &tools).env("SUDO_USER", "user");
    let said = String::from_utf8(setup.output().unwrap().stderr).unwrap();
    assert!(said.contains("run this without sudo"), "{said}");
    assert!(!project.join("target").exists());
}
