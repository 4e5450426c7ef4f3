//! Reads the schema registry of a link's source over Confluent's REST interface.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::limits::SCHEMA_REGISTRY_BYTES_MAX;
use metadata::schemas::Level;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Certificate, StatusCode};
use schemas::{ForeignVersion, Import, Registry};
use stream::mirror::source::{SourceError, SourceResult};

const ANSWER_WITHIN: Duration = Duration::from_secs(10);
const PAGE_ROWS: usize = 100;
/// Subjects can share a schema, and JSON's escapes make it longer.
const READ_BYTES_MAX: u64 = 4 * SCHEMA_REGISTRY_BYTES_MAX;

pub(super) struct SourceRegistry {
    client: reqwest::Client,
    url: String,
    /// It is `USER:PASSWORD`, or a bearer token.
    login: Option<String>,
    read_bytes: u64,
}

fn failure(reason: impl std::fmt::Display) -> SourceError {
    SourceError(format!("the source's registry {reason}"))
}

fn unreachable(error: reqwest::Error) -> SourceError {
    failure(format!("cannot be reached: {}", tls::http::root_cause(&error.without_url())))
}

impl SourceRegistry {
    pub fn new(url: &str, login: Option<String>, authorities: Option<&str>) -> SourceResult<SourceRegistry> {
        let roots = Certificate::from_pem_bundle(authorities.unwrap_or_default().as_bytes()).map_err(unreachable)?;
        let client = tls::http::client().tls_certs_merge(roots).timeout(ANSWER_WITHIN).build().map_err(unreachable)?;
        Ok(SourceRegistry { client, url: url.trim_end_matches('/').to_owned(), login, read_bytes: 0 })
    }

    /// One schema that does not fit keeps no other from being copied.
    pub async fn copy_to(mut self, registry: &Registry) -> SourceResult<()> {
        let mut outcome = Ok(());
        for import in self.contents().await? {
            let imported = registry.import(&import).await.map_err(|error| match &import {
                Import::Version(it) => SourceError(format!(
                    "version {} of {}: {}; if a subject here is in the way, delete it permanently",
                    it.version, it.subject, error.message
                )),
                _ => SourceError(error.message),
            });
            outcome = outcome.and(imported);
        }
        outcome
    }

    async fn contents(&mut self) -> SourceResult<Vec<Import>> {
        let mut versions = self.versions().await?;
        // A schema refers only to earlier ones.
        versions.sort_by_key(|it| it.id);
        let mut subjects = BTreeMap::<_, BTreeSet<_>>::new();
        for it in &versions {
            subjects.entry(it.subject.clone()).or_default().insert(it.version);
        }
        let mut imports = Vec::from_iter(versions.into_iter().map(Import::Version));
        imports.push(Import::Level(None, self.level("/config").await?));
        for (subject, all) in subjects {
            let encoded = utf8_percent_encode(&subject, NON_ALPHANUMERIC).to_string();
            let live: BTreeSet<u32> = self.get(&format!("/subjects/{encoded}/versions")).await?.unwrap_or_default();
            imports.push(Import::Deleted(subject.clone(), &all - &live));
            imports.push(Import::Level(Some(subject), self.level(&format!("/config/{encoded}")).await?));
        }
        Ok(imports)
    }

    async fn versions(&mut self) -> SourceResult<Vec<ForeignVersion>> {
        let mut all = Vec::new();
        loop {
            let page = self.get(&format!("/schemas?deleted=true&offset={}&limit={PAGE_ROWS}", all.len())).await?;
            let page: Vec<ForeignVersion> = page.ok_or_else(|| failure("has no route /schemas; check `--registry`"))?;
            let is_last = page.len() != PAGE_ROWS;
            all.extend(page);
            if is_last {
                return Ok(all);
            }
        }
    }

    async fn level(&mut self, path: &str) -> SourceResult<Option<Level>> {
        Ok(self
            .get::<serde_json::Value>(path)
            .await?
            .and_then(|config| Level::named(config["compatibilityLevel"].as_str()?)))
    }

    /// Returns `None` for the status 404.
    async fn get<T: serde::de::DeserializeOwned>(&mut self, path: &str) -> SourceResult<Option<T>> {
        let mut request = self.client.get(format!("{}{path}", self.url));
        if let Some(login) = &self.login {
            request = match login.split_once(':') {
                Some((user, password)) => request.basic_auth(user, Some(password)),
                None => request.bearer_auth(login),
            };
        }
        let mut response = request.send().await.map_err(unreachable)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            self.read_bytes += chunk.len() as u64;
            if self.read_bytes > READ_BYTES_MAX {
                return Err(failure("has more schemas than muster can keep"));
            }
            body.extend(chunk);
        }
        match response.status() {
            StatusCode::OK => serde_json::from_slice(&body)
                .map(Some)
                .map_err(|_| failure("does not answer like one; check `--registry`")),
            StatusCode::NOT_FOUND => Ok(None),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                Err(failure("refuses the login; check `--registry-secret`"))
            }
            status => Err(failure(format!("answers {status}"))),
        }
    }
}
