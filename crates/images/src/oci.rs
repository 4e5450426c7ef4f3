//! Indexes, manifests and configurations of the OCI image specification, and Docker's, which have the same fields.

use std::collections::{BTreeMap, BTreeSet};

use compute::{HealthCheck, ImageConfig};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sha2::{Digest, Sha256, Sha512};

use crate::error::{Error, Result, invalid, quoted};
use crate::job::Job;
use crate::limits::{CONFIG_BYTES_MAX, DOCUMENT_BYTES_MAX, LAYERS_MAX};
use crate::scratch::Section;

/// What this host's guests run.
pub(crate) const PLATFORM: &str = if cfg!(target_arch = "x86_64") { "linux/amd64" } else { "linux/arm64" };
/// Indexes that point to indexes.
const NESTING_MAX: usize = 8;

#[derive(Deserialize)]
pub(crate) struct Descriptor {
    pub digest: String,
    pub size: u64,
    platform: Option<Platform>,
    pub annotations: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Platform {
    os: String,
    architecture: String,
    variant: Option<String>,
}

impl Platform {
    fn name(&self) -> String {
        format!("{}/{}", self.os, self.architecture)
    }
}

/// An index or a manifest.
#[derive(Deserialize)]
pub(crate) struct Document {
    pub manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

pub(crate) struct Manifest {
    pub config: Descriptor,
    pub layers: Vec<Descriptor>,
}

impl Document {
    /// Follows indexes to the manifest for this host.
    pub fn manifest(mut self, mut fetch: impl FnMut(&Descriptor) -> Result<Document>) -> Result<Manifest> {
        for _ in 0..NESTING_MAX {
            let Some(entries) = &self.manifests else {
                let config =
                    self.config.ok_or_else(|| invalid("its manifest is not that of an OCI or Docker image"))?;
                return Ok(Manifest { config, layers: self.layers.unwrap_or_default() });
            };
            let fitting = entries.iter().filter(|entry| entry.platform.as_ref().is_none_or(|it| it.name() == PLATFORM));
            // The lowest variant runs on every processor.
            let best =
                fitting.min_by_key(|entry| (entry.platform.is_none(), entry.platform.as_ref().map(|it| &it.variant)));
            let Some(best) = best else {
                let names: BTreeSet<_> = entries.iter().flat_map(|entry| &entry.platform).map(Platform::name).collect();
                return Err(wrong_platform(&Vec::from_iter(names).join(", ")));
            };
            self = fetch(best)?;
        }
        Err(invalid(format!("its indexes are nested more than {NESTING_MAX} deep")))
    }
}

#[derive(Deserialize)]
struct ConfigFile {
    os: String,
    architecture: String,
    config: Option<Defaults>,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<String>>,
}

#[derive(Default, Deserialize)]
struct Defaults {
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    env: Option<Vec<String>>,
    user: Option<String>,
    #[serde(rename = "workingdir")]
    working_dir: Option<String>,
    #[serde(rename = "stopsignal")]
    stop_signal: Option<String>,
    healthcheck: Option<Healthcheck>,
    volumes: Option<Value>,
}

/// The keys of `Volumes` as plain absolute paths.
fn volume_paths(volumes: &Value) -> Option<Vec<String>> {
    let plain = |path: &String| {
        path.split('/').filter(|name| !matches!(*name, "" | ".")).flat_map(|name| ["/", name]).collect::<String>()
    };
    let paths: BTreeSet<_> = volumes.as_object()?.keys().map(plain).filter(|path| !path.is_empty()).collect();
    (!paths.is_empty()).then(|| paths.into_iter().collect())
}

/// Docker's extension of the configuration. Times are in nanoseconds, and 0 means the default.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Healthcheck {
    test: Option<Vec<String>>,
    interval: i64,
    timeout: i64,
    #[serde(rename = "startperiod")]
    start_period: i64,
    retries: i32,
}

impl Healthcheck {
    fn check(self) -> Option<HealthCheck> {
        let command = match &self.test?[..] {
            [kind, command, ..] if kind == "CMD-SHELL" => command.clone(),
            [kind, words @ ..] if kind == "CMD" => shlex::try_join(words.iter().map(String::as_str)).ok()?,
            _ => return None,
        };
        let millis = |nanos: i64| if nanos > 0 { (nanos.unsigned_abs() / 1_000_000).max(100) } else { 30_000 };
        Some(HealthCheck {
            command,
            interval_ms: millis(self.interval),
            timeout_ms: millis(self.timeout),
            retries: if self.retries > 0 { self.retries.unsigned_abs() } else { 3 },
            // Docker's first check comes after one interval. Ours are frequent until then, and do not count if they fail.
            start_period_ms: (self.start_period.max(0).unsigned_abs() / 1_000_000).max(millis(self.interval)),
        })
    }
}

/// The defaults of an image with so many layers, and the digests of those layers when unpacked.
pub(crate) fn config(file: &Section, layers: usize) -> Result<(ImageConfig, Vec<String>)> {
    let file: ConfigFile = read(file, "configuration")?;
    let platform = format!("{}/{}", file.os, file.architecture);
    if platform != PLATFORM {
        return Err(wrong_platform(&platform));
    }
    if layers > LAYERS_MAX {
        return Err(Error::TooLarge(format!("it has {layers} layers; the limit is {LAYERS_MAX}")));
    }
    let diff_ids = file.rootfs.diff_ids.unwrap_or_default();
    if diff_ids.len() != layers {
        return Err(invalid(format!("its manifest has {layers} layers, its configuration {}", diff_ids.len())));
    }
    let defaults = file.config.unwrap_or_default();
    let config = ImageConfig {
        template: None,
        volumes: defaults.volumes.as_ref().and_then(volume_paths),
        entrypoint: defaults.entrypoint.unwrap_or_default(),
        command: defaults.cmd.unwrap_or_default(),
        env: defaults.env.unwrap_or_default(),
        user: defaults.user.unwrap_or_default(),
        workdir: defaults.working_dir.unwrap_or_default(),
        stop_signal: defaults.stop_signal.unwrap_or_default(),
        health: defaults.healthcheck.and_then(Healthcheck::check).map(Box::new),
    };
    let lists = [&config.entrypoint, &config.command, &config.env].into_iter().chain(&config.volumes).flatten();
    let texts = lists
        .chain([&config.user, &config.workdir, &config.stop_signal])
        .chain(config.health.iter().map(|it| &it.command));
    if texts.map(|text| text.len() + 1).sum::<usize>() > CONFIG_BYTES_MAX {
        return Err(Error::TooLarge(format!(
            "its command and environment exceed {}",
            rpc::human::limit(CONFIG_BYTES_MAX as u64)
        )));
    }
    Ok((config, diff_ids))
}

pub(crate) fn wrong_platform(found: &str) -> Error {
    invalid(format!(
        "it is built for {}, but VMs here need {PLATFORM}; use an image for that architecture",
        quoted(found)
    ))
}

pub(crate) fn read<T: DeserializeOwned>(file: &Section, what: &str) -> Result<T> {
    parse(&file.head(DOCUMENT_BYTES_MAX + 1)?, what)
}

pub(crate) fn parse<T: DeserializeOwned>(json: &[u8], what: &str) -> Result<T> {
    check_document(json.len() as u64, what)?;
    serde_json::from_slice(json)
        .and_then(|document| serde_json::from_value(with_lower_case_names(document)))
        .map_err(|error| invalid(format!("its {what} cannot be read: {}", quoted(error.to_string()))))
}

/// Docker and containerd are written in Go, which ignores the case of a field's name. Some images rely on that.
fn with_lower_case_names(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(with_lower_case_names).collect(),
        Value::Object(fields) => {
            let fields = fields.into_iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| {
                let name = name.to_ascii_lowercase();
                let has_free_keys = matches!(name.as_str(), "annotations" | "volumes");
                (name, if has_free_keys { value } else { with_lower_case_names(value) })
            });
            Value::Object(fields.collect())
        }
        other => other,
    }
}

pub(crate) fn check_document(bytes: u64, what: &str) -> Result<()> {
    if bytes > DOCUMENT_BYTES_MAX {
        return Err(Error::TooLarge(format!("its {what} is larger than {}", rpc::human::limit(DOCUMENT_BYTES_MAX))));
    }
    Ok(())
}

/// Algorithm and hash, which are then safe in a path or a URL.
pub(crate) fn split_digest(digest: &str) -> Result<(&str, &str)> {
    let valid = |(algorithm, hash): &(&str, &str)| {
        matches!((*algorithm, hash.len()), ("sha256", 64) | ("sha512", 128))
            && hash.bytes().all(|c| c.is_ascii_hexdigit())
    };
    digest.split_once(':').filter(valid).ok_or_else(|| invalid(format!("{} is not a digest", quoted(digest))))
}

pub(crate) fn verify(data: &Section, digest: &str, job: &Job) -> Result<()> {
    let (algorithm, expected) = split_digest(digest)?;
    let found = if algorithm == "sha256" { hash::<Sha256>(data, job)? } else { hash::<Sha512>(data, job)? };
    if found == expected { Ok(()) } else { Err(mismatch(digest)) }
}

/// The digest of a document, which must be the `expected` one if that is known.
pub(crate) fn digest_of(document: &[u8], expected: Option<&str>) -> Result<String> {
    let algorithm = expected.map(split_digest).transpose()?.map_or("sha256", |(algorithm, _)| algorithm);
    let hash =
        if algorithm == "sha256" { Sha256::digest(document).to_vec() } else { Sha512::digest(document).to_vec() };
    let found = format!("{algorithm}:{}", hash.iter().map(|byte| format!("{byte:02x}")).collect::<String>());
    expected.filter(|expected| *expected != found).map_or(Ok(found), |expected| Err(mismatch(expected)))
}

pub(crate) fn mismatch(digest: &str) -> Error {
    invalid(format!("it is damaged: the content of {digest} does not match its digest"))
}

fn hash<D: Digest>(data: &Section, job: &Job) -> Result<String> {
    let mut hasher = D::new();
    data.for_each_chunk(job, |chunk| {
        hasher.update(chunk);
        Ok(())
    })?;
    Ok(hasher.finalize().iter().map(|byte| format!("{byte:02x}")).collect())
}
