//! A service's `image` and `build`.

use std::collections::BTreeMap;

use crate::field::{Field, Result};
use crate::manifest::Entry;
use crate::project::Project;
use crate::{Build, BuildSecret, Dockerfile, ImageOrigin, LocalImage, folders, keys, mounts};

pub(crate) fn image(project: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    let (name, origin) = match (service.get("image"), service.get("build")) {
        (Some(image), _) => (name_in_cluster(project, image.text()?)?, image),
        (None, Some(build)) => (app.name.clone(), build),
        (None, None) => return Err(service.problem("needs `image` or `build`")),
    };
    app.set("image", &origin, name.as_str());
    let Some(field) = service.get("build") else { return Ok(()) };
    if service.get("image").is_some() && !project.request.builds_all {
        project.note(&field, "is not run without --build; the `image` is used as it is");
        return Ok(());
    }
    project.require_version_5(&field)?;
    let build = build(project, &field)?;
    let image = LocalImage {
        place: field.place(),
        shown: field.sources.shown(&build.context),
        origin: ImageOrigin::Build(build),
    };
    if let Some(other) = project.images.get(&name).filter(|other| other.origin != image.origin) {
        return Err(
            field.problem(format!("makes the image {name}, like the different one in {}; rename one", other.place))
        );
    }
    project.images.insert(name, image);
    Ok(())
}

/// As with Docker, a service can name the image that is built for another one.
fn name_in_cluster(project: &Project<'_>, name: String) -> Result<String> {
    let services = project.root.named_at("services")?;
    let built = services.iter().filter(|(_, it)| it.get("build").is_some() && it.get("image").is_none());
    if let Some(built) =
        built.map(|(service, _)| project.qualified(service)).find(|it| it == name.trim_end_matches(":latest"))
    {
        return Ok(built);
    }
    let is_complete =
        name.contains(['/', ':']) || name == metadata::IMAGE_BUILT_IN || project.cluster.image_volumes(&name).is_some();
    Ok(if is_complete { name } else { format!("{name}:latest") })
}

fn build(project: &mut Project<'_>, field: &Field<'_>) -> Result<Build> {
    let context = if field.is_map() {
        project.check_keys(field, &keys::BUILD)?;
        field.get("context")
    } else {
        Some(field.clone())
    };
    let written = context.as_ref().map_or(Ok(".".to_owned()), Field::text)?;
    let origin = context.as_ref().unwrap_or(field);
    if written.contains("://") || written.starts_with("git@") {
        return Err(origin.problem("must be a folder on this machine: clone that repository first"));
    }
    let context = images::normalized(&origin.resolve(&written));
    folders::check_link(origin, &context)?;
    let dockerfile = match (field.text_at("dockerfile_inline")?, field.text_at("dockerfile")?) {
        (Some(text), _) => Dockerfile::Inline(text),
        (None, Some(path)) => Dockerfile::Path(images::normalized(&context.join(path.replace('\\', "/")))),
        (None, None) => Dockerfile::Default,
    };
    let arguments = field.get("args").map(|args| args.pairs()).transpose()?.unwrap_or_default();
    Ok(Build {
        context,
        dockerfile,
        // An argument without any value keeps the Dockerfile's default.
        arguments: BTreeMap::from_iter(arguments)
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect(),
        target: field.text_at("target")?.filter(|target| !target.is_empty()),
        secrets: field.items_at("secrets").iter().map(|item| secret(project, item)).collect::<Result<_>>()?,
        secret_files: secret_files(project),
        no_cache: field.flag_at("no_cache", false)?,
    })
}

/// A mistake in these declarations is reported by the build that uses them.
fn secret_files(project: &Project<'_>) -> Vec<std::path::PathBuf> {
    let files_of = |item: Field<'_>| {
        let declared =
            project.declared("secrets", &item.get("source").unwrap_or(item.clone()).text().ok()?, &item).ok()?;
        let Some(variable) = declared.text_at("environment").ok()? else {
            return Some(vec![declared.get("file")?.local_path().ok()?]);
        };
        let read = |path| declared.variables().read_file(path, true, &BTreeMap::new(), BTreeMap::new());
        let sources = declared
            .sources
            .env_files
            .iter()
            .filter(|path| read(path.as_path()).map_or(true, |all| all.contains_key(&variable)));
        Some(sources.cloned().collect())
    };
    let services = project.root.named_at("services").unwrap_or_default();
    services.iter().flat_map(|(_, service)| service.items_at("build.secrets")).filter_map(files_of).flatten().collect()
}

fn secret(project: &mut Project<'_>, field: &Field<'_>) -> Result<(String, BuildSecret)> {
    let key = mounts::source(project, field, &keys::SECRET)?;
    let declared = project.declared("secrets", &key, field)?;
    let secret = match declared.get("file") {
        Some(file) => BuildSecret::File(file.local_path()?),
        None => BuildSecret::Value(mounts::content(&declared)?),
    };
    Ok((field.text_at("target")?.unwrap_or(key), secret))
}
