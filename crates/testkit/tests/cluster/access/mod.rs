//! Logins, TLS, permissions and secrets.

mod audit;
mod kafka;
mod roles;
mod secrets;
mod sso;
mod tls;

use anyhow::Context;
use data_encoding::BASE64;
use testkit::{Api, Node};

/// A text field in the output of a command, which reaches the node through its Unix socket.
fn field(node: &Node, arguments: &[&str], name: &str) -> anyhow::Result<String> {
    let output = node.cli_json(arguments)?;
    output[name].as_str().map(str::to_owned).with_context(|| format!("no {name} in {output}"))
}

/// Requires logins. Returns the password of `admin`.
fn enable(node: &Node) -> anyhow::Result<String> {
    field(node, &["access", "enable"], "password")
}

/// Returns the new user's password.
fn create_user(node: &Node, name: &str, roles: &[&str]) -> anyhow::Result<String> {
    let roles = roles.iter().flat_map(|role| ["--role", role]);
    field(node, &["user", "create", name].into_iter().chain(roles).collect::<Vec<_>>(), "password")
}

fn create_token(node: &Node, name: &str, role: &str) -> anyhow::Result<String> {
    field(node, &["api-token", "create", name, "--role", role], "token")
}

fn with_token(node: &Node, token: &str) -> Api {
    node.api().with_authorization(&format!("Bearer {token}"))
}

fn with_password(node: &Node, user: &str, password: &str) -> Api {
    node.api().with_authorization(&format!("Basic {}", BASE64.encode(format!("{user}:{password}").as_bytes())))
}
