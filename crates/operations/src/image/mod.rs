//! Images of VMs.

pub(crate) mod delete;
pub(crate) mod import;
pub(crate) mod inspect;
pub(crate) mod list;
pub(crate) mod progress;
pub(crate) mod pull;
pub(crate) mod upload;

use compute::{HealthCheck, ImageKind, ImageRef};
use metadata::{IMAGE_BUILT_IN, ImageRecord, Metadata};
use ports::{Ports, node_name};
use rpc::human::{self, duration};
use rpc::{Call, OpError, Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::age_ms;

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![
        delete::operation(),
        import::operation(),
        inspect::operation(),
        list::operation(),
        pull::operation(),
        upload::operation(),
    ]
}

/// Names that an error lists.
const NAMES_SHOWN_MAX: usize = 10;

/// Whether the name of an image looks like a path. Such a name is never sent to a registry, even if there is no such file.
#[must_use]
pub fn is_like_a_path(name: &str) -> bool {
    const FILE_ENDINGS: [&str; 8] = ["/", ".tar", ".tgz", ".gz", ".zst", ".qcow2", ".raw", ".img"];
    name.starts_with(['.', '/', '~']) || FILE_ENDINGS.iter().any(|end| name.ends_with(end))
}

/// An imported image.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct ImageView {
    name: String,
    /// `container`, which boots with muster's kernel, `system`, which has its own, or `template`.
    kind: String,
    /// Of its file.
    digest: String,
    /// Of its file, rounded up.
    size_mib: u64,
    /// The reference or path that it came from.
    source: String,
    /// The state of that source at the time; of a registry, the digest of the manifest.
    pub fingerprint: Option<String>,
    /// The nodes that have its file.
    pub nodes: Vec<String>,
    /// Time since it was imported.
    age_ms: u64,
}

pub(crate) fn view(call: &Call<Ports>, metadata: &Metadata, name: &str, record: &ImageRecord) -> ImageView {
    ImageView {
        name: name.to_owned(),
        kind: match record.image.kind {
            ImageKind::Container => "container",
            ImageKind::System => "system",
            ImageKind::Template => "template",
        }
        .into(),
        digest: record.image.digest.clone(),
        size_mib: record.image.bytes.div_ceil(1 << 20),
        source: record.source.clone(),
        fingerprint: record.fingerprint.clone(),
        nodes: metadata.image_holders(&record.image.digest).map(|node| node_name(metadata, node)).collect(),
        age_ms: age_ms(call, record.imported),
    }
}

/// The names of the VMs that boot that file.
fn users(call: &Call<Ports>, metadata: &Metadata, image: &ImageRef) -> Vec<String> {
    metadata
        .image_users()
        .filter(|(vm, used)| used.digest == image.digest && call.principal.sees(vm.owner_name()))
        .map(|(vm, _)| vm.name.clone())
        .collect()
}

/// What the `image` of a VM means at present; None for the built-in one.
pub(crate) fn resolve(metadata: &Metadata, name: &str) -> Result<Option<ImageRef>, OpError> {
    if name == IMAGE_BUILT_IN || metadata.images.contains_key(name) {
        return Ok(metadata.images.get(name).map(|record| record.image.clone()));
    }
    let known = || std::iter::once(IMAGE_BUILT_IN).chain(metadata.images.keys().map(String::as_str));
    let more = known().nth(NAMES_SHOWN_MAX).map(|_| "...");
    let shown: Vec<&str> = known().take(NAMES_SHOWN_MAX).chain(more).collect();
    let hint = match rpc::nearest(name, known()) {
        Some(near) => format!("did you mean `{near}`?"),
        None if name.starts_with(['.', '/']) => {
            "give an image by name, not by path; import it with `muster image import NAME PATH`".into()
        }
        None => format!("to get it from a registry, run `muster image pull {}`", human::one_line(name)),
    };
    Err(OpError::field("image", format!("is refused: there is no image {name:?}; available: {}", shown.join(", ")))
        .hint(hint))
}

/// Whether the caller may boot the image. [`resolve`] would show them the names of other images.
pub(crate) fn authorize(call: &Call<Ports>, metadata: &Metadata, name: &str) -> Result<(), OpError> {
    // A clone can read all that the original had in its memory.
    if metadata.images.get(name).is_some_and(|record| record.image.kind == ImageKind::Template) {
        let role = if name.contains(compute::suspension::NAME_INFIX) { Role::Admin } else { Role::Operator };
        return rpc::require(&call.principal, role, name);
    }
    if name == IMAGE_BUILT_IN || call.principal.may_everywhere(Role::Viewer) {
        return Ok(());
    }
    rpc::require(&call.principal, Role::Viewer, name)?;
    find(metadata, name).map(drop)
}

fn find<'a>(metadata: &'a Metadata, name: &str) -> Result<&'a ImageRecord, OpError> {
    metadata.images.get(name).ok_or_else(|| not_found(metadata, name))
}

fn not_found(metadata: &Metadata, name: &str) -> OpError {
    let hint = match rpc::nearest(name, metadata.images.keys().map(String::as_str)) {
        _ if name == IMAGE_BUILT_IN => format!("`{name}` is built in"),
        Some(near) => format!("did you mean `{near}`?"),
        None => "see all images with `muster image list`".into(),
    };
    OpError::not_found(format!("there is no imported image {name:?}")).hint(hint)
}

/// Callers choose the ids of their uploads. Those whose roles have a prefix must not reach the uploads of others.
fn upload_id(call: &Call<Ports>, id: &str) -> String {
    match call.principal.may_everywhere(Role::Operator) {
        true => id.to_owned(),
        false => format!("{id} of {:?}", call.principal.name),
    }
}

pub(crate) fn health_check(check: &HealthCheck) -> String {
    let [interval, timeout, start] = [check.interval_ms, check.timeout_ms, check.start_period_ms].map(duration);
    format!("{} (every {interval}, timeout {timeout}, {} retries, start period {start})", check.command, check.retries)
}
