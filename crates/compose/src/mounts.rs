//! A service's `volumes`, `secrets` and `configs`.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use data_encoding::BASE64;
use serde_json::{Value, json};

use super::field::{Field, Result};
use super::keys;
use super::manifest::Entry;
use super::project::{Project, VOLUME_NAME_BYTES_MAX, label, with_hash};

/// The modes after a mount's path. Only `ro` means something to a VM.
const MOUNT_MODES: &str = "ro rw z Z nocopy cached delegated consistent shared slave private rshared rslave rprivate";

pub(crate) struct Mount {
    /// Empty for an anonymous volume.
    pub source: String,
    pub target: String,
    pub read_only: bool,
    is_of_host: bool,
}

fn parse(project: &mut Project<'_>, field: &Field<'_>) -> Result<Mount> {
    if field.is_map() {
        project.check_keys(field, &keys::MOUNT)?;
        if let Some(options) = field.get("volume") {
            project.check_keys(&options, &keys::MOUNT_OPTIONS)?;
        }
        return Ok(Mount {
            source: field.text_at("source")?.unwrap_or_default(),
            target: field.require("target")?.text()?,
            read_only: field.flag_at("read_only", false)?,
            is_of_host: field.text_at("type")?.is_some_and(|kind| kind != "volume"),
        });
    }
    let text = field.text()?;
    // From the right, because a path on Windows has a colon.
    let (source, rest) = match text.rfind(":/") {
        None if text.starts_with('/') => ("", text.as_str()),
        None | Some(0) => return Err(field.problem("must be [SOURCE:]/PATH[:ro]")),
        Some(at) => (&text[..at], &text[at + 1..]),
    };
    let (target, options) = rest.split_once(':').unwrap_or((rest, ""));
    let is_known = |option: &&str| MOUNT_MODES.split(' ').any(|known| known == *option);
    if let Some(option) = options.split(',').find(|option| !option.is_empty() && !is_known(option)) {
        project.note(
            field,
            &format!(
                "has the mode {}, which is not known; only `ro` makes it read-only",
                rpc::human::shorten(option, 40)
            ),
        );
    }
    Ok(Mount {
        source: source.to_owned(),
        target: target.to_owned(),
        read_only: options.split(',').any(|option| option == "ro"),
        is_of_host: source.starts_with(['.', '~']) || source.contains(['/', '\\']),
    })
}

pub(crate) fn volume(project: &mut Project<'_>, field: &Field<'_>, app: &mut Entry) -> Result<()> {
    if field.text_at("type")?.as_deref() == Some("tmpfs") {
        project.note(field, "keeps its files on the root disk, not in memory");
        return Ok(());
    }
    let mount = parse(project, field)?;
    if mount.is_of_host {
        return host_file(project, field, &mount, app);
    }
    let name = if mount.source.is_empty() {
        // The path may have had a volume before the file named it.
        let automatic =
            Some(super::image_volumes::automatic_name(app, &mount.target)).filter(|it| project.cluster.has_volume(it));
        let name = automatic.unwrap_or_else(|| anonymous_name(app, &mount.target));
        project.manifest.add("volumes", project.new_volume(&name, field), field)?;
        name
    } else {
        named_volume(project, &mount.source, field)?
    };
    app.push("volume", field, format!("{name}:{}{}", mount.target, if mount.read_only { ":ro" } else { "" }));
    Ok(())
}

pub(crate) fn anonymous_name(app: &Entry, path: &str) -> String {
    let name = format!("{}-{}", app.name, label(path));
    if name.len() <= VOLUME_NAME_BYTES_MAX && !name.ends_with('-') { name } else { with_hash(&name, path) }
}

/// The place in the guest of an item of `volumes`, `tmpfs`, `secrets` or `configs`; `None` if it is malformed.
pub(crate) fn target(item: &Field<'_>) -> Option<String> {
    let text = if item.is_map() { item.get("target").or(item.get("source"))?.text() } else { item.text() }.ok()?;
    let target = text.rfind(":/").map_or(text.as_str(), |at| &text[at + 1..]).split(':').next()?;
    Some(target.trim_start_matches("/run/secrets/").trim_end_matches('/').to_owned())
}

fn named_volume(project: &mut Project<'_>, key: &str, user: &Field<'_>) -> Result<String> {
    let declared = project.declared("volumes", key, user)?;
    project.check_keys(&declared, &keys::VOLUME)?;
    if let Some(driver) = declared.get("driver")
        && driver.text()? != "local"
    {
        return Err(driver.problem("is not possible: a volume is a disk on a node; remove the key"));
    }
    if let Some(name) = external_name(&declared, key)? {
        return Ok(label(&name));
    }
    let name = declared.text_at("name")?.map_or_else(|| project.qualified(key), |name| label(&name));
    let mut entry = project.new_volume(&name, &declared);
    entry.extend(&declared)?;
    project.manifest.add("volumes", entry, &declared)?;
    Ok(name)
}

/// The name of a volume or secret that the cluster must have already.
fn external_name(declared: &Field<'_>, key: &str) -> Result<Option<String>> {
    let name = declared.text_at("external.name")?;
    if name.is_some() || !declared.flag_at("external", false)? {
        return Ok(name);
    }
    Ok(Some(declared.text_at("name")?.unwrap_or_else(|| key.to_owned())))
}

fn host_file(project: &mut Project<'_>, field: &Field<'_>, mount: &Mount, app: &mut Entry) -> Result<()> {
    let Mount { source, target, .. } = mount;
    if source.ends_with(".sock") {
        return Err(
            field.problem("mounts a socket of the host, which no VM reaches; remove it if the service can do without")
        );
    }
    let path = field.resolve(source);
    let Some(metadata) = path.metadata().ok().filter(|it| it.is_file()) else {
        return super::folders::mount(project, field, mount, app);
    };
    // Released versions follow such a link, so it is not refused.
    project.notes.extend(super::folders::check_link(field, &images::normalized(&path)).err());
    if !mount.read_only {
        project.note(field, "is copied at every start, so what the service writes to this file is lost");
    }
    let mode = if metadata.permissions().mode() & 0o100 == 0 { "644" } else { "755" };
    app.push("files", field, file(target, mode, &read(&path, field)?));
    Ok(())
}

fn read(path: &Path, field: &Field<'_>) -> Result<Vec<u8>> {
    textfiles::files::read_small(path)
        .map_err(|error| field.problem(format!("cannot read {}: {error}", path.display())))
}

fn file(path: &str, mode: &str, content: &[u8]) -> Value {
    json!({ "path": path, "mode": mode, "content": BASE64.encode(content), "encoding": "base64" })
}

/// The value of a secret or config.
pub(crate) fn content(declared: &Field<'_>) -> Result<Vec<u8>> {
    if let Some(file) = declared.get("file") {
        return read(&file.resolve(&file.text()?), &file);
    }
    let text = match declared.text_at("environment")? {
        Some(name) => declared
            .variables()
            .get(&name)
            .cloned()
            .ok_or_else(|| declared.problem(format!("needs the variable {name}")))?,
        None => {
            declared.text_at("content")?.ok_or_else(|| declared.problem("needs `file`, `environment` or `content`"))?
        }
    };
    Ok(text.into_bytes())
}

pub(crate) fn source(project: &mut Project<'_>, field: &Field<'_>, keys: &keys::Keys) -> Result<String> {
    if !field.is_map() {
        return field.text();
    }
    project.check_keys(field, keys)?;
    field.require("source")?.text()
}

pub(crate) fn secret(project: &mut Project<'_>, field: &Field<'_>, app: &mut Entry) -> Result<()> {
    let key = source(project, field, &keys::SECRET)?;
    let declared = project.declared("secrets", &key, field)?;
    project.note_keys(&declared, &keys::DECLARED_SECRET);
    let target = field.text_at("target")?.unwrap_or_else(|| key.clone());
    let file = target.trim_start_matches("/run/secrets/");
    if file.contains('/') {
        return Err(field.problem("must have its target in /run/secrets, which is kept in memory"));
    }
    let name = match external_name(&declared, &key)? {
        Some(name) => name,
        None => {
            let mut entry = Entry::new(project.qualified(&key), &declared);
            entry.set("value", &declared, BASE64.encode(&content(&declared)?));
            entry.set("encoding", &declared, "base64");
            project.manifest.add("secrets", entry, &declared)?;
            project.qualified(&key)
        }
    };
    app.push("secret", field, format!("{name}:{file}"));
    Ok(())
}

pub(crate) fn config(project: &mut Project<'_>, field: &Field<'_>, app: &mut Entry) -> Result<()> {
    let key = source(project, field, &keys::CONFIG)?;
    let declared = project.declared("configs", &key, field)?;
    project.note_keys(&declared, &keys::DECLARED_CONFIG);
    let content = content(&declared)?;
    let path = format!("/{}", field.text_at("target")?.unwrap_or(key).trim_start_matches('/'));
    let mode = field.text_at("mode")?.unwrap_or_else(|| "444".to_owned());
    app.push("files", field, file(&path, mode.trim_start_matches("0o"), &content));
    Ok(())
}
