//! Folders of the user's machine that a service mounts. No VM can see those, so each becomes an image or a volume.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::field::{Field, Result};
use crate::manifest::Entry;
use crate::mounts::Mount;
use crate::project::{Project, VOLUME_NAME_BYTES_MAX, label, with_hash};
use crate::{ImageOrigin, LocalImage, Place};

/// A copy of these would be of no use.
const OF_THE_RUNNING_SYSTEM: [&str; 7] =
    ["/proc", "/sys", "/dev", "/run", "/var/run", "/lib/modules", "/var/lib/docker"];
/// These only keep an empty folder in Git, and would make a database refuse it.
const PLACEHOLDERS: [&str; 3] = [".gitkeep", ".keep", ".gitignore"];

pub(crate) struct FolderUse {
    app: String,
    path: PathBuf,
    read_only: bool,
    place: Place,
}

struct Folder {
    path: PathBuf,
    shown: String,
    /// Of its volume or image.
    name: String,
    has_content: bool,
}

pub(crate) fn mount(project: &mut Project<'_>, field: &Field<'_>, mount: &Mount, app: &mut Entry) -> Result<()> {
    let folder = find(project, field, mount)?;
    project.require_version_5(field)?;
    claim(
        project,
        field,
        FolderUse {
            app: app.name.clone(),
            path: folder.path.clone(),
            read_only: mount.read_only,
            place: field.place(),
        },
    )?;
    if folder.path.join(".env").is_file() {
        project.note(field, "also copies the .env of that folder into the cluster, where it is not encrypted");
    }
    let (image, origin) = if mount.read_only {
        (folder.name.clone(), Some(ImageOrigin::Folder(folder.path.clone())))
    } else {
        project.manifest.add("volumes", project.new_volume(&folder.name, field), field)?;
        app.push("volume", field, format!("{}:{}:nocopy", folder.name, mount.target));
        let image = format!("{}.first", folder.name);
        let origin = first_content(project, field, &folder, &image);
        (image, origin)
    };
    if let Some(origin) = origin {
        app.push("folder", field, format!("{image}:{}", mount.target));
        project.images.insert(image, LocalImage { place: field.place(), shown: folder.shown, origin });
    }
    Ok(())
}

/// Once the volume exists, the state of the folder changes nothing, so that another checkout causes no roll-out.
fn first_content(project: &mut Project<'_>, field: &Field<'_>, folder: &Folder, image: &str) -> Option<ImageOrigin> {
    let Folder { path, shown, name, has_content } = folder;
    if !project.cluster.has_volume(name) {
        let start =
            if *has_content { "gets its files once; add `:ro` if later changes should arrive" } else { "begins empty" };
        project.explain("volume", name, format!("it stands for the writable folder {shown}, and {start}"));
        if !has_content && project.cluster.image_volumes(image).is_some() {
            // The next update would take that image for the content of this volume.
            project.problems.push(field.problem(format!(
                "is empty now, but had files for an earlier volume; run `muster image delete {image}` first"
            )));
        }
        return has_content.then(|| ImageOrigin::FirstContent(path.clone()));
    }
    let was_filled = project.cluster.image_volumes(image).is_some();
    if *has_content && !was_filled {
        project.note(field, &format!("has files in {shown} that are not copied, because the volume {name} exists; add `:ro` if the service only reads them"));
    }
    was_filled.then(|| ImageOrigin::Filled(path.clone()))
}

fn find(project: &Project<'_>, field: &Field<'_>, mount: &Mount) -> Result<Folder> {
    let source = &mount.source;
    let path = images::normalized(&field.resolve(source));
    let is_absolute = source.starts_with(['/', '~']) || source.get(1..2) == Some(":");
    let is_inside = field.sources.contain(&path) && !source.contains(':');
    if !is_inside && (path.parent().is_none() || OF_THE_RUNNING_SYSTEM.iter().any(|system| path.starts_with(system))) {
        return Err(field.problem(format!(
            "mounts the host's {source}, which no VM reaches; remove it if the service can do without"
        )));
    }
    if !project.request.takes_host_paths {
        if !is_inside {
            return Err(field.problem(format!("mounts {source}, which is outside the project; `--host-paths volumes` copies it into the cluster like one inside")));
        }
        check_link(field, &path)?;
    }
    let shown =
        if is_absolute && !is_inside { source.trim_end_matches('/').to_owned() } else { field.sources.shown(&path) };
    let name = name_of(project, &shown);
    let has_content = match path.read_dir() {
        Ok(mut files) => {
            files.any(|file| !file.is_ok_and(|file| PLACEHOLDERS.iter().any(|it| file.file_name() == *it)))
        }
        Err(_) if !mount.read_only && project.cluster.has_volume(&name) => false,
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(field.problem(format!("cannot read {source}: {error}")));
        }
        Err(_) if mount.read_only || (is_like_a_file(source) && is_like_a_file(&mount.target)) => {
            return Err(field.problem(format!("mounts {source}, which does not exist; create that file or folder")));
        }
        Err(_) => false,
    };
    Ok(Folder { path, shown, name, has_content })
}

/// Refuses a path of the project that a link leads out of it.
pub(crate) fn check_link(field: &Field<'_>, path: &Path) -> Result<()> {
    match path.canonicalize() {
        Ok(real) if field.sources.contain(path) && !field.sources.contain(&real) => Err(field.problem(format!(
            "leads through a link to {}, outside the project; name that path itself",
            real.display()
        ))),
        _ => Ok(()),
    }
}

/// `app.conf` and `.env` are, but `conf.d`, `.cache` and `9.6` are not.
fn is_like_a_file(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let ending = name.trim_start_matches('.').rsplit_once('.').map(|(_, ending)| ending);
    matches!(name, ".env" | "Caddyfile") || ending.is_some_and(|it| it != "d" && it.starts_with(char::is_alphabetic))
}

/// Users' data is found by this name, so it must never change. Different paths get different names.
fn name_of(project: &Project<'_>, shown: &str) -> String {
    let name = project.qualified(&format!("dir-{shown}"));
    let is_unambiguous = shown.strip_prefix("./") == Some(&label(shown).replace('-', "/"));
    if is_unambiguous && name.len() <= VOLUME_NAME_BYTES_MAX { name } else { with_hash(&name, shown) }
}

/// Refuses what would let one mount miss the writes of another.
fn claim(project: &mut Project<'_>, field: &Field<'_>, new: FolderUse) -> Result<()> {
    let overlaps = |old: &&FolderUse| {
        let is_nested = old.app != new.app && (old.path.starts_with(&new.path) || new.path.starts_with(&old.path));
        (old.path == new.path || is_nested) && !(old.read_only && new.read_only)
    };
    if let Some(old) = project.folders.iter().find(overlaps) {
        return Err(field.problem(format!("overlaps the folder in {}, but a writable folder cannot be shared; add `:ro` to both, or use separate folders", old.place)));
    }
    project.folders.push(new);
    Ok(())
}
