//! The result of a translation: a manifest, and the images that the command line has to make for it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::Place;

pub struct Translated {
    /// The manifest.
    pub text: String,
    /// For each line of `text`, the line of the user's files.
    pub origins: Vec<Place>,
    pub notes: Vec<String>,
    pub project: String,
    pub directory: PathBuf,
    /// By their names in the cluster.
    pub images: BTreeMap<String, LocalImage>,
    pub choices: Vec<Choice>,
}

/// A decision that the plan shows with the change of that object.
pub struct Choice {
    pub kind: &'static str,
    pub name: String,
    pub text: String,
}

/// An image that is made of the user's files.
pub struct LocalImage {
    pub place: Place,
    /// Its folder, as messages name it.
    pub shown: String,
    pub origin: ImageOrigin,
}

#[derive(PartialEq, Eq)]
pub enum ImageOrigin {
    /// A read-only folder.
    Folder(PathBuf),
    /// A writable folder whose volume is new.
    FirstContent(PathBuf),
    /// A writable folder whose volume exists. The image stays as it is, and only tells whether the folder has changed since.
    Filled(PathBuf),
    Build(Build),
}

/// It is not `Debug`, because of the secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Build {
    pub context: PathBuf,
    pub dockerfile: Dockerfile,
    pub arguments: BTreeMap<String, String>,
    pub target: Option<String>,
    /// By the ids with which the Dockerfile mounts them.
    pub secrets: BTreeMap<String, BuildSecret>,
    /// The files from which any build of the project gets a secret.
    pub secret_files: Vec<PathBuf>,
    pub no_cache: bool,
}

#[derive(Clone, PartialEq, Eq)]
pub enum Dockerfile {
    /// The usual one in the context.
    Default,
    Path(PathBuf),
    Inline(String),
}

#[derive(Clone, PartialEq, Eq)]
pub enum BuildSecret {
    File(PathBuf),
    Value(Vec<u8>),
}
