//! What `image.pull` and `image.import` share: a stream of steps that ends with the image.

use base::{ClusterVersion, ErrorCode};
use futures::StreamExt;
use ports::{ImageImport, ImportStep, Ports};
use rpc::{Call, OpError, Typed, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ImageView;
use crate::common::latest;

/// The state of an import.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Step {
    /// What is being done; in the last item `imported` or `up to date`.
    pub step: String,
    /// Of this step.
    done_bytes: u64,
    /// Of this step, if known.
    total_bytes: Option<u64>,
    /// Only in the last item.
    pub image: Option<ImageView>,
    /// In the last item: why the image is not on two nodes yet, and which jobs and apps keep an earlier one.
    pub warning: Option<String>,
}

/// Refuses before any work is done what the cluster would refuse at its end.
pub(super) async fn check_version(call: &Call<Ports>) -> Result<(), OpError> {
    let (active, code) = (latest(call).await?.cluster_version, ErrorCode::UnsupportedVersion);
    if active < ClusterVersion::V3 {
        return Err(OpError::new(code, format!("images need cluster version 3, and the cluster is at {active}"))
            .hint(rpc::remedy(code)));
    }
    Ok(())
}

pub(super) async fn follow(call: Call<Ports>, import: ImageImport) -> Result<Typed<Step>, OpError> {
    check_version(&call).await?;
    let (name, source) = (import.name.clone(), human::one_line(&import.source));
    let steps = call.context.images.import(import).map(move |step| match step {
        Ok(ImportStep::Working { step, done_bytes, total_bytes }) => {
            Ok(Step { step, done_bytes, total_bytes, ..Step::default() })
        }
        Ok(ImportStep::Done { changed, warning }) => {
            let metadata = call.context.core.metadata();
            let record = super::find(&metadata, &name)?;
            let image = Some(super::view(&call, &metadata, &name, record));
            let outdated = outdated_users(&call, &metadata, &name, &record.image.digest);
            let warning = warning.into_iter().chain(outdated).reduce(|all, next| format!("{all}; {next}"));
            Ok(Step { step: if changed { "imported" } else { "up to date" }.into(), image, warning, ..Step::default() })
        }
        Err(error) => Err(OpError { message: format!("cannot import {source}: {}", error.message), ..error }),
    });
    Ok(steps.boxed())
}

/// A warning for each job and app whose new VMs still get what the image's name meant before.
fn outdated_users(call: &Call<Ports>, metadata: &metadata::Metadata, image: &str, digest: &str) -> Vec<String> {
    let jobs = metadata.jobs.values().map(|job| ("job", "update", &job.name, &job.spec.vm));
    let apps = metadata.apps.values().map(|app| ("app", "deploy", &app.name, &app.spec().vm));
    let is_outdated =
        |spec: &compute::VmSpec| spec.image == image && spec.imported_image().is_some_and(|it| it.digest != digest);
    jobs.chain(apps)
        .filter(|(.., name, spec)| is_outdated(spec) && call.principal.sees(name))
        .map(|(kind, verb, name, _)| {
            format!("{kind} {name} keeps the earlier image until you run `muster {kind} {verb} {name} --image {image}`")
        })
        .collect()
}

pub(super) fn check_name(field: &str, name: &str) -> Result<(), OpError> {
    metadata::valid_image_name(name).map_err(|reason| OpError::field(field, format!("is refused: {reason}")))
}

pub(super) fn text(item: Step) -> String {
    let step = human::one_line(&item.step);
    if let Some(image) = item.image {
        let name = human::one_line(&image.name);
        let nodes = human::one_line(&image.nodes.join(", "));
        return format!("image {name} is {step}: {}, on {nodes}", human::mebibytes(image.size_mib));
    }
    let size = |bytes: u64| human::mebibytes(bytes.div_ceil(1 << 20));
    match (item.done_bytes, item.total_bytes) {
        (0, _) => step,
        (done, None | Some(0)) => format!("{step}: {}", size(done)),
        (done, Some(total)) => format!("{step}: {} of {}", size(done), size(total)),
    }
}
