//! The command line's part of importing images: it reads local files and credentials, and shows progress.

mod credentials;
mod progress;
mod source;
mod upload;

use std::path::Path;

use base::ErrorCode;
use frontends::render::{self, Format};
use operations::Ports;
use rpc::{OpError, Registry, Spec};
use serde_json::{Value, json};

use self::progress::Progress;
use self::source::Source;
use crate::client::{Answer, Client};
use crate::terminal;

/// Carries out `image pull` or `image import`; None for any other operation.
pub(crate) fn run(
    client: &Client,
    registry: &Registry<Ports>,
    spec: &Spec,
    input: &Value,
    format: Format,
) -> Option<Result<(), OpError>> {
    let importer = Importer { client, registry, progress: Progress::new(spec, format, true) };
    let last = match spec.name {
        "image.pull" => importer.pull(input.clone()),
        "image.import" => importer.import(input.clone()),
        _ => return None,
    };
    Some(last.and_then(|last| {
        terminal::print(render::output(spec, &last, format))
            .map_err(|error| OpError::new(ErrorCode::Internal, format!("cannot print: {error}")))
    }))
}

/// The name in the cluster of what a user typed as an image. A path is imported if it has changed, and a reference is pulled
/// if the cluster does not have it. Nothing is written to stdout, and progress only to a terminal.
pub(crate) fn ensure(
    client: &Client,
    registry: &Registry<Ports>,
    typed: &str,
    format: Format,
) -> Result<String, OpError> {
    let importer =
        Importer { client, registry, progress: Progress::new(spec(registry, "image.import"), format, false) };
    match Source::of(typed, Path::new(typed).exists()) {
        Source::Name => {}
        _ if metadata::valid_image_name(typed).is_ok() && importer.available(typed)?.is_some() => {}
        Source::Reference => drop(importer.pull(json!({ "reference": typed }))?),
        Source::Path => {
            let path = Path::new(typed).canonicalize().map_err(|error| unreadable(typed, &error))?;
            let name = source::name_for(&path);
            let fingerprint = images::fingerprint(&path).map_err(|error| unreadable(typed, &error))?;
            if importer.available(&name)?.is_none_or(|image| image["fingerprint"] != fingerprint) {
                importer.import(json!({ "name": name, "path": typed, "fingerprint": fingerprint }))?;
            }
            return Ok(name);
        }
    }
    Ok(typed.to_owned())
}

/// The same for the `--image` of a VM.
pub(crate) fn with_image(
    client: &Client,
    registry: &Registry<Ports>,
    spec: &Spec,
    mut input: Value,
    format: Format,
) -> Result<Value, OpError> {
    if let ("vm.create" | "vm.update", Some(Value::String(image))) = (spec.name, input.get_mut("image")) {
        *image = ensure(client, registry, image, format)?;
    }
    Ok(input)
}

struct Importer<'a> {
    client: &'a Client,
    registry: &'a Registry<Ports>,
    progress: Progress<'a>,
}

impl Importer<'_> {
    /// The image of that name, if some node has its file.
    fn available(&self, name: &str) -> Result<Option<Value>, OpError> {
        match self.client.value(spec(self.registry, "image.inspect"), &json!({ "name": name })) {
            Err(error) if error.code == ErrorCode::NotFound => Ok(None),
            image => Ok(Some(image?).filter(|image| image["nodes"][0].is_string())),
        }
    }

    fn pull(self, mut input: Value) -> Result<Value, OpError> {
        let problems = credentials::add(&mut input)?;
        self.follow("image.pull", &input).map_err(|error| match error.code {
            ErrorCode::PermissionDenied | ErrorCode::NotFound if !problems.is_empty() => {
                error.hint(problems.join("; "))
            }
            _ => error,
        })
    }

    fn import(mut self, mut input: Value) -> Result<Value, OpError> {
        // Before a long upload.
        metadata::valid_image_name(input["name"].as_str().unwrap_or_default())
            .map_err(|reason| OpError::field("name", format!("is refused: {reason}")))?;
        if input["upload"].is_null() {
            let (path, spec) = (input["path"].as_str().unwrap_or_default(), spec(self.registry, "image.upload"));
            input["upload"] = upload::send(self.client, spec, path, &mut self.progress)?.into();
        }
        self.follow("image.import", &input)
    }

    /// Shows the steps of an import, and returns the last.
    fn follow(mut self, operation: &str, input: &Value) -> Result<Value, OpError> {
        if let Answer::Items(steps) = self.client.call(spec(self.registry, operation), input)? {
            for step in steps {
                let step = step?;
                if step["image"].is_object() {
                    self.progress.finish(step["warning"].as_str());
                    return Ok(step);
                }
                self.progress.show(&step);
            }
        }
        Err(OpError::new(ErrorCode::Unreachable, "the node stopped before the import was complete")
            .hint("run it again"))
    }
}

fn spec<'a>(registry: &'a Registry<Ports>, name: &str) -> &'a Spec {
    registry.get(name).expect("the operations on images are registered").spec()
}

fn unreadable(path: &str, error: &std::io::Error) -> OpError {
    OpError::new(ErrorCode::InvalidArgument, format!("cannot read {path}: {error}"))
}
