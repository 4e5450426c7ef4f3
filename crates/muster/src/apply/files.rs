//! Finds and reads the files that the command line names or implies.

use std::path::{Path, PathBuf};

use clap::ArgMatches;
use rpc::OpError;

/// In the order in which Compose looks for them.
const DEFAULT_NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

/// As with Compose, an override file is read only if no file is named.
pub(super) fn read(args: &ArgMatches) -> Result<Vec<(PathBuf, String)>, OpError> {
    let mut paths: Vec<_> = args.get_many::<String>("file").into_iter().flatten().map(PathBuf::from).collect();
    if paths.is_empty() {
        let found = DEFAULT_NAMES.iter().map(Path::new).find(|path| path.exists()).ok_or_else(|| {
            OpError::invalid_argument("there is no compose.yaml or docker-compose.yml in this folder")
                .hint("name a manifest or Compose file with --file")
        })?;
        paths.push(found.to_owned());
        paths.extend(override_of(found));
    }
    let read = |path: PathBuf| {
        Ok((
            path.clone(),
            frontends::cli::read_text(crate::requests::spec(super::PLAN), "file", &path.to_string_lossy())?,
        ))
    };
    paths.into_iter().map(read).collect()
}

fn override_of(path: &Path) -> Option<PathBuf> {
    let is_default = DEFAULT_NAMES.iter().any(|name| path.ends_with(name));
    let others = DEFAULT_NAMES.iter().filter(|_| is_default).map(|name| path.with_file_name(name));
    let mut all = [path.to_owned()]
        .into_iter()
        .chain(others)
        .flat_map(|it| ["override.yaml", "override.yml"].map(|ending| it.with_extension(ending)));
    all.find(|path| path.exists())
}

pub(super) fn note_on_unread_override(files: &[(PathBuf, String)]) -> Option<String> {
    let path = override_of(&files.first()?.0)?;
    let is_read = files.iter().any(|(given, _)| given.canonicalize().ok() == path.canonicalize().ok());
    (!is_read).then(|| format!("the override file beside it is not read; add `-f {}` if it should be", path.display()))
}
