//! The command line's part of importing images: it reads local files and credentials, and shows progress.

pub(crate) mod credentials;
pub(crate) mod folder;
mod progress;
mod source;
mod upload;

use std::path::Path;

use base::ErrorCode;
use frontends::render::{self, Format};
use operations::outputs::{ImageStep, ImageView};
use rpc::{OpError, Spec};
use serde_json::Value;

use self::progress::Progress;
use self::source::Source;
use crate::client::Client;
use crate::requests::{ImageImport, ImageInspect, ImagePull, Request, decode};
use crate::{remote, terminal};

/// Carries out `image pull` or `image import`.
pub(crate) fn run(client: &Client, spec: &'static Spec, input: Value, format: Format) -> Result<(), OpError> {
    let importer = Importer { client, progress: Progress::new(spec, format, true) };
    let last = if spec.name == ImagePull::OPERATION { importer.pull(input)? } else { importer.import(input)? };
    terminal::print(render::output(spec, &last, format)).map_err(remote::cannot_print)
}

/// The name in the cluster of what a user typed as an image. A path is imported if it has changed, and a reference is pulled
/// if the cluster does not have it. Nothing is written to stdout, and progress only to a terminal.
pub(crate) fn ensure(client: &Client, typed: &str, format: Format) -> Result<String, OpError> {
    let importer = Importer { client, progress: Progress::new(ImageImport::spec(), format, false) };
    match Source::of(typed, Path::new(typed).exists()) {
        Source::Name => {}
        _ if metadata::valid_image_name(typed).is_ok() && available(client, typed)?.is_some() => {}
        Source::Reference => drop(importer.pull(ImagePull { reference: typed }.input())?),
        Source::Path => {
            let path = Path::new(typed).canonicalize().map_err(|error| unreadable(typed, &error))?;
            let name = source::name_for(&path);
            let fingerprint = images::fingerprint(&path).map_err(|error| unreadable(typed, &error))?;
            if available(client, &name)?.is_none_or(|image| image.fingerprint.as_ref() != Some(&fingerprint)) {
                importer.import(ImageImport { name: &name, path: typed, fingerprint: &fingerprint }.input())?;
            }
            return Ok(name);
        }
    }
    Ok(typed.to_owned())
}

/// The image of that name, if some node has its file.
pub(crate) fn available(client: &Client, name: &str) -> Result<Option<ImageView>, OpError> {
    match client.request(&ImageInspect { name }) {
        Err(error) if error.code == ErrorCode::NotFound => Ok(None),
        details => Ok(Some(details?.image).filter(|image| !image.nodes.is_empty())),
    }
}

/// Imports the archive that `write` writes, unless that fails. Returns the last step, whose warning is not shown.
pub(crate) fn import_written(
    client: &Client,
    request: &ImageImport<'_>,
    format: Format,
    write: impl FnOnce(&mut dyn std::io::Write) -> Result<(), OpError>,
) -> Result<Value, OpError> {
    let mut importer =
        Importer { client, progress: Progress::new(ImageImport::spec(), format, false).without_warning() };
    let mut input = request.input();
    input["upload"] = upload::send_written(client, request.path, None, &mut importer.progress, write)?.into();
    importer.import(input)
}

struct Importer<'a> {
    client: &'a Client,
    progress: Progress,
}

impl Importer<'_> {
    fn pull(self, mut input: Value) -> Result<Value, OpError> {
        let problems = credentials::add(&mut input)?;
        self.follow(ImagePull::spec(), &input).map_err(|error| match error.code {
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
            let path = input["path"].as_str().unwrap_or_default();
            input["upload"] = upload::send(self.client, path, &mut self.progress)?.into();
        }
        self.follow(ImageImport::spec(), &input)
    }

    /// Shows the steps of an import, and returns the last.
    fn follow(mut self, spec: &Spec, input: &Value) -> Result<Value, OpError> {
        for item in self.client.stream(spec, input)? {
            // Programs get the item as the node sent it.
            let item = item?;
            let step: ImageStep = decode(spec, &item)?;
            if step.image.is_some() {
                self.progress.finish(step.warning.as_deref());
                return Ok(item);
            }
            self.progress.show(&step.step, &item);
        }
        Err(OpError::new(ErrorCode::Unreachable, "the node stopped before the import was complete")
            .hint("run it again"))
    }
}

fn unreadable(path: &str, error: &std::io::Error) -> OpError {
    OpError::invalid_argument(format!("cannot read {path}: {error}"))
}
