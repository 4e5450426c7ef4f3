//! Finds an image among the files of an archive: an OCI layout, or what `docker save` writes.

use std::collections::BTreeSet;

use serde::Deserialize;

use crate::error::{Result, invalid, quoted};
use crate::job::Job;
use crate::oci::{self, Descriptor, Document};
use crate::scratch::Section;
use crate::tree::Tree;

/// Annotations that name an image in a layout. Docker's has the repository too.
const NAMES: [&str; 2] = ["io.containerd.image.name", "org.opencontainers.image.ref.name"];

pub(crate) struct Parts {
    pub config: Section,
    pub layers: Vec<Section>,
}

/// An entry of Docker's `manifest.json`.
#[derive(Deserialize)]
struct Saved {
    config: String,
    #[serde(rename = "repotags")]
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

/// None if the files are a root file system themselves.
pub(crate) fn find(files: &mut Tree, tag: Option<&str>, job: &Job) -> Result<Option<Parts>> {
    if files.file("oci-layout").is_some() {
        let index: Document = oci::read(&member(files, "index.json")?, "index.json")?;
        // Docker may list an image without a tag only in its own file.
        if index.manifests.as_ref().is_some_and(|all| !all.is_empty()) || files.file("manifest.json").is_none() {
            return layout(files, index, tag, job).map(Some);
        }
    }
    match files.file("manifest.json").map(|file| oci::read(&file, "manifest.json")) {
        Some(Ok(images)) => saved(files, images, tag, job).map(Some),
        Some(Err(error)) if files.file("repositories").is_some() => Err(error),
        // A root file system may have a file of that name for other reasons.
        _ => Ok(None),
    }
}

fn layout(files: &mut Tree, mut index: Document, tag: Option<&str>, job: &Job) -> Result<Parts> {
    let names =
        |entry: &Descriptor| NAMES.iter().filter_map(|key| entry.annotations.as_ref()?.get(*key).cloned()).collect();
    index.manifests = Some(select(index.manifests.take().unwrap_or_default(), tag, names, |entry| &entry.digest)?);
    let mut blob = |descriptor: &Descriptor| {
        let (algorithm, hash) = oci::split_digest(&descriptor.digest)?;
        let data = member(files, &format!("blobs/{algorithm}/{hash}"))?;
        oci::verify(&data, &descriptor.digest, job).map(|()| data)
    };
    let manifest = index.manifest(|entry| oci::read(&blob(entry)?, "manifest"))?;
    let config = blob(&manifest.config)?;
    // Refuse it before the layers are read.
    oci::config(&config, manifest.layers.len())?;
    Ok(Parts { config, layers: manifest.layers.iter().map(blob).collect::<Result<_>>()? })
}

fn saved(files: &mut Tree, images: Vec<Saved>, tag: Option<&str>, job: &Job) -> Result<Parts> {
    let image =
        select(images, tag, |image| image.repo_tags.clone().unwrap_or_default(), |image| &image.config)?.remove(0);
    let config = member(files, &image.config)?;
    // The configuration is named by its digest, and has those of the layers.
    let digest =
        format!("sha256:{}", image.config.trim_end_matches(".json").rsplit(['/', ':']).next().unwrap_or_default());
    if oci::split_digest(&digest).is_ok() {
        oci::verify(&config, &digest, job)?;
    }
    Ok(Parts { config, layers: image.layers.iter().map(|path| member(files, path)).collect::<Result<_>>()? })
}

/// The entries of the image that is meant: at least one, and several if it has several platforms.
fn select<T>(
    mut entries: Vec<T>,
    tag: Option<&str>,
    names: impl Fn(&T) -> Vec<String>,
    id: fn(&T) -> &String,
) -> Result<Vec<T>> {
    if entries.is_empty() {
        return Err(invalid("it contains no image"));
    }
    let distinct =
        |entries: &[T]| entries.iter().filter_map(|it| names(it).into_iter().next()).collect::<BTreeSet<_>>();
    let all = quoted(Vec::from_iter(distinct(&entries)).join(", "));
    if let Some(tag) = tag {
        let meant =
            |name: &String| name.strip_suffix(tag).is_some_and(|rest| rest.is_empty() || rest.ends_with(['/', ':']));
        entries.retain(|entry| names(entry).iter().any(meant));
        if entries.is_empty() {
            return Err(invalid(format!("it has no image with the tag {}, only {all}", quoted(tag))));
        }
    }
    if distinct(&entries).len() > 1 && entries.iter().any(|entry| id(entry) != id(&entries[0])) {
        return Err(invalid(format!("it contains several images: {all}; choose one with `muster image import --tag`")));
    }
    Ok(entries)
}

fn member(files: &mut Tree, path: &str) -> Result<Section> {
    files.file(path).ok_or_else(|| invalid(format!("it is incomplete: {} is missing", quoted(path))))
}
