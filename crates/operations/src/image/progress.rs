//! What `image.pull` and `image.import` share: a stream of steps that ends with the image.

use base::{ClusterVersion, ErrorCode};
use futures::StreamExt;
use rpc::{Call, OpError, Typed, human};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::ImageView;
use crate::common::latest;
use crate::{ImageImport, ImportStep, Ports};

/// The state of an import.
#[derive(Default, Serialize, JsonSchema)]
pub(super) struct Step {
    /// What is being done; in the last item `imported` or `up to date`.
    step: String,
    /// Of this step.
    done_bytes: u64,
    /// Of this step, if known.
    total_bytes: Option<u64>,
    /// Only in the last item.
    image: Option<ImageView>,
    /// In the last item: why the image is not on two nodes yet.
    warning: Option<String>,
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
            let image = Some(super::view(&call, &metadata, &name, super::find(&metadata, &name)?));
            Ok(Step { step: if changed { "imported" } else { "up to date" }.into(), image, warning, ..Step::default() })
        }
        Err(error) => Err(OpError { message: format!("cannot import {source}: {}", error.message), ..error }),
    });
    Ok(steps.boxed())
}

pub(super) fn check_name(field: &str, name: &str) -> Result<(), OpError> {
    metadata::valid_image_name(name).map_err(|reason| OpError::field(field, format!("is refused: {reason}")))
}

pub(super) fn text(item: &Value) -> String {
    let (step, image) = (human::text(&item["step"]), &item["image"]);
    if let Some(size) = image["size_mib"].as_u64() {
        let nodes: Vec<String> = image["nodes"].as_array().into_iter().flatten().map(human::text).collect();
        return format!(
            "image {} is {step}: {}, on {}",
            human::text(&image["name"]),
            human::mebibytes(size),
            nodes.join(", ")
        );
    }
    let size = |field: &str| {
        item[field].as_u64().filter(|bytes| *bytes > 0).map(|bytes| human::mebibytes(bytes.div_ceil(1 << 20)))
    };
    match (size("done_bytes"), size("total_bytes")) {
        (Some(done), Some(total)) => format!("{step}: {done} of {total}"),
        (Some(done), None) => format!("{step}: {done}"),
        (None, _) => step,
    }
}
