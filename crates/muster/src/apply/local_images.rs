//! The builds and folders of a Compose project whose images are missing or outdated.

use clap::ArgMatches;
use compose::{Build, ImageOrigin, LocalImage, Translated};
use operations::outputs::PlannedChange;
use rpc::{OpError, human};

use super::Applier;
use crate::activity::during;
use crate::build::{self, Input, Job};
use crate::image::folder::LocalFolder;
use crate::{image, terminal};

pub(super) struct NewImage {
    /// Its entry in the plan.
    pub change: PlannedChange,
    source: String,
    content: Content,
}

enum Content {
    Folder(LocalFolder),
    Build(Box<Input>),
}

pub(super) fn find(applier: &Applier, project: &Translated, no_cache: bool) -> Result<Vec<NewImage>, OpError> {
    let mut new = Vec::new();
    for (name, image) in &project.images {
        let compared = during(&human::one_line(&format!("reading {}", image.shown)), || {
            compare(applier, project, name, image, no_cache)
        });
        new.extend(
            compared.map_err(|error| OpError { message: format!("{}: {}", image.place, error.message), ..error })?,
        );
    }
    Ok(new)
}

fn compare(
    applier: &Applier,
    project: &Translated,
    name: &str,
    image: &LocalImage,
    no_cache: bool,
) -> Result<Option<NewImage>, OpError> {
    metadata::valid_image_name(name).map_err(|reason| OpError::invalid_argument(reason.to_string()))?;
    let LocalImage { place, shown, origin } = image;
    let stored = image::available(&applier.client, name)?;
    let is_stored =
        |fingerprint: &String| stored.as_ref().is_some_and(|it| it.fingerprint.as_ref() == Some(fingerprint));
    let read = |path| LocalFolder::read(path, &project.directory);
    let (content, purpose) = match origin {
        ImageOrigin::Filled(path) => {
            if read(path).is_ok_and(|folder| !is_stored(&folder.fingerprint)) {
                let shown = human::one_line(shown);
                terminal::complain(&format!(
                    "warning: {place}: {shown} has changed, but its volume is never overwritten; add `:ro` if the service only reads it"
                ));
            }
            return Ok(None);
        }
        ImageOrigin::Folder(path) => (Content::Folder(read(path)?), "it carries the read-only folder"),
        ImageOrigin::FirstContent(path) => {
            (Content::Folder(LocalFolder { keeps_owners: true, ..read(path)? }), "it fills the volume of")
        }
        ImageOrigin::Build(build) => {
            let build = Build { no_cache: no_cache || build.no_cache, ..build.clone() };
            (Content::Build(Box::new(Input::read(build, Some(&project.directory))?)), "it is built from")
        }
    };
    let files = match &content {
        Content::Folder(folder) if !is_stored(&folder.fingerprint) => &folder.files,
        Content::Build(input) if input.build.no_cache || !is_stored(&input.fingerprint) => &input.context,
        _ => return Ok(None),
    };
    let mut change = PlannedChange::default();
    change.action = if stored.is_some() { "update" } else { "create" }.to_owned();
    change.kind = "image".to_owned();
    change.name = name.to_owned();
    change.line = place.line;
    change.file.clone_from(&place.file);
    change.note = Some(format!("{purpose} {shown} ({})", files.size_text()));
    Ok(Some(NewImage { change, source: operations::image_source(shown, &project.project), content }))
}

/// The folders come first, because they must not change after they were read.
pub(super) fn make(applier: &Applier, args: &ArgMatches, project: &str, images: Vec<NewImage>) -> anyhow::Result<()> {
    let mut jobs = Vec::new();
    for NewImage { change, source, content } in images {
        match content {
            Content::Folder(folder) => folder.import(&applier.client, &change.name, &source, applier.format)?,
            Content::Build(input) => {
                jobs.push(Job { name: change.name, source, project: project.to_owned(), input: *input })
            }
        }
    }
    build::build_all(args, jobs)
}
