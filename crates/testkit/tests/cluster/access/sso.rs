//! Single sign-on against a real OpenID Connect provider.

mod issuer;
mod logins;
mod tokens;

use std::time::Duration;

use anyhow::ensure;
use testkit::{Folder, Node};

const LIMIT: Duration = Duration::from_secs(120);

fn shows(text: &str, expected: &[&str]) -> anyhow::Result<()> {
    ensure!(expected.iter().all(|part| text.contains(part)), "expected {expected:?} in:\n{text}");
    Ok(())
}

/// Runs a command whose arguments have no spaces, and checks what it prints.
fn says(node: &Node, command: &str, expected: &str) -> anyhow::Result<()> {
    shows(&node.cli(&command.split(' ').collect::<Vec<_>>())?.text(), &[expected])
}

/// Writes a file and returns its path.
fn file(folder: &Folder, name: &str, text: &str) -> anyhow::Result<String> {
    std::fs::write(folder.path().join(name), text)?;
    Ok(folder.path().join(name).to_string_lossy().into_owned())
}

/// The cluster's authority, as PEM.
fn authority(node: &Node) -> anyhow::Result<String> {
    Ok(node.cli(&["tls", "export"])?.text())
}
