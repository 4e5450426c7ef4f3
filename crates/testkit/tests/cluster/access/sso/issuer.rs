//! npm's `oidc-provider` (`clients/issuer/issuer.js`), and curl in the part of a browser.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Api, Process, free_port, run, wait_until};

use super::LIMIT;
use crate::stock_clients::client::installed;

pub struct Issuer {
    pub url: String,
    pub process: Process,
    address: SocketAddr,
    command: Command,
    folder: PathBuf,
}

impl Issuer {
    /// `tls` is empty, or a certificate and its key.
    pub fn start(folder: &Path, redirect_uris: &[String], tls: &[&str]) -> anyhow::Result<Issuer> {
        let address = SocketAddr::from(([127, 0, 0, 1], free_port()?));
        let mut command = Command::new("node");
        command.arg(installed("issuer")?.join("issuer.js"));
        command.args([address.port().to_string(), redirect_uris.join(",")]).args(tls);
        let url = format!("{}://{address}", if tls.is_empty() { "http" } else { "https" });
        Ok(Issuer { url, process: launch(&mut command, "issuer", folder)?, address, command, folder: folder.into() })
    }

    pub fn start_with_new_keys(&mut self) -> anyhow::Result<()> {
        self.process = launch(&mut self.command, "issuer-again", &self.folder)?;
        Ok(())
    }

    /// A valid token of `signed` in the group `shop`, but for these `header` and `claims`.
    pub fn sign(&self, changes: &Value) -> anyhow::Result<String> {
        let answer = Api::at(self.address).post("/test/sign", changes)?.ok()?;
        Ok(answer["token"].as_str().context("no token")?.to_owned())
    }
}

fn launch(command: &mut Command, name: &str, folder: &Path) -> anyhow::Result<Process> {
    let process = Process::start(command, name, folder)?;
    wait_until(LIMIT, "the issuer listens", || {
        ensure!(process.output().lines().any(|line| line == "ready"), "{}", process.last_words());
        Ok(())
    })?;
    Ok(process)
}

/// It keeps cookies and follows redirects.
pub struct Browser {
    jar: tempfile::NamedTempFile,
    authorities: String,
}

impl Browser {
    pub fn new(authorities: &str) -> anyhow::Result<Browser> {
        Ok(Browser { jar: tempfile::NamedTempFile::new()?, authorities: authorities.to_owned() })
    }

    /// The heads of all answers, and the last body.
    pub fn visit(&self, url: &str, options: &[&str]) -> anyhow::Result<String> {
        let jar = self.jar.path().to_string_lossy();
        let usual = ["-sSiL", "--noproxy", "*", "--cacert", &self.authorities, "-b", &jar, "-c", &jar, url];
        Ok(run("curl", &[&usual, options].concat(), Stdio::null(), LIMIT)?.text())
    }

    /// Submits the issuer's forms until there are no more.
    pub fn log_in(&self, url: &str, user: &str) -> anyhow::Result<String> {
        let mut page = self.visit(url, &[])?;
        for _ in 0..6 {
            let Ok(action) = between(&page, "action=\"http", "\"") else { break };
            let mut form = format!("login={user}&password=any");
            for input in page.split("type=\"hidden\"").skip(1) {
                form += &format!("&{}={}", between(input, "name=\"", "\"")?, between(input, "value=\"", "\"")?);
            }
            page = self.visit(&format!("http{action}"), &["--data", &form])?;
        }
        Ok(page)
    }
}

pub fn between<'a>(text: &'a str, start: &str, end: &str) -> anyhow::Result<&'a str> {
    let found = text.split_once(start).and_then(|(_, rest)| rest.split_once(end));
    Ok(found.with_context(|| format!("no {start} in:\n{text}"))?.0)
}
