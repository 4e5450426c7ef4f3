//! The paths that an image declares as `VOLUME`, and for which the file names no mount.
//!
//! Only a new app, or one that has such a volume, gets more. A volume ties an app to one node and one replica, which an update must not do unasked.

use std::collections::BTreeSet;
use std::path::Path;

use crate::field::{Field, Result};
use crate::manifest::Entry;
use crate::mounts::{self, anonymous_name};
use crate::project::Project;

pub(crate) fn add(project: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    if !project.cluster.is_at_version_5() {
        return Ok(());
    }
    let mounted = project.cluster.app_volumes(&app.name);
    let own = mounted.iter().flatten().filter_map(|mount| mount.split_once(':'));
    let own: BTreeSet<_> =
        own.filter(|(name, path)| *name == automatic_name(app, path)).map(|(_, path)| path.to_owned()).collect();
    let declared = match app.texts("image")[..] {
        [image] if image != metadata::IMAGE_BUILT_IN => project.cluster.image_volumes(image),
        _ => Some(Vec::new()),
    };
    if declared.is_none() && mounted.is_none() {
        project.explain("app", &app.name, "volumes are added if its image turns out to declare any".to_owned());
    }
    let given = [service.items_at("volumes"), service.items_at("tmpfs")].concat();
    let given: Vec<_> = given.iter().filter_map(mounts::target).collect();
    // A volume stays even if a newer image no longer declares it.
    for path in declared.into_iter().flatten().chain(own.clone()).collect::<BTreeSet<_>>() {
        let has_data = project.cluster.has_volume(&automatic_name(app, &path)) || own.contains(&path);
        let covers = |mount: &&str| {
            mount.split(':').nth(1).is_some_and(|it| it == path || (Path::new(&path).starts_with(it) && !has_data))
        };
        let is_covered = app.texts("volume").iter().any(covers);
        if is_covered || given.contains(&path) {
            continue;
        }
        match obstacle(app, &path, mounted.is_some() && own.is_empty()).filter(|_| !own.contains(&path)) {
            Some(reason) => project.explain(
                "app",
                &app.name,
                format!("its image's VOLUME {path} is lost at each restart, because {reason}"),
            ),
            None => {
                let name = automatic_name(app, &path);
                project.manifest.add("volumes", project.new_volume(&name, service), service)?;
                project.explain(
                    "volume",
                    &name,
                    format!("the image of {} declares {path} as VOLUME; list it under `tmpfs` to do without", app.name),
                );
                app.push("volume", service, format!("{name}:{path}"));
            }
        }
    }
    for name in mounted.iter().flatten().filter_map(|mount| mount.split(':').next()) {
        if !app.texts("volume").iter().any(|mount| mount.split(':').next() == Some(name)) {
            project.explain("app", &app.name, format!("it no longer gets the data of volume {name}, which stays"));
        }
    }
    Ok(())
}

pub(crate) fn automatic_name(app: &Entry, path: &str) -> String {
    anonymous_name(app, &format!("image{}", path.trim_end_matches('/')))
}

fn obstacle(app: &Entry, path: &str, exists: bool) -> Option<&'static str> {
    let has_several = ["replicas", "max_replicas"]
        .into_iter()
        .flat_map(|field| app.texts(field))
        .any(|count| !matches!(count, "0" | "1"));
    let obstacles = [
        (has_several, "several replicas cannot write to one volume"),
        (app.texts("failover") == ["yes"], "a volume would prevent its failover"),
        (app.texts("volume").len() >= compute::VM_VOLUMES_MAX, "the app cannot have more volumes"),
        (path.contains(':') || path.contains("/.."), "no volume can have that path"),
        (exists, "the app has run without it so far; add the path to its `volumes`"),
    ];
    obstacles.into_iter().find_map(|(holds, reason)| holds.then_some(reason))
}
