//! One service as an app.

use std::collections::BTreeMap;

use super::field::{Field, Result};
use super::manifest::Entry;
use super::networks::add_alias;
use super::project::Project;
use super::{build, image_volumes, keys, mounts, networks, ports};

/// A container without a limit may take all memory, but a VM needs a size.
const MEMORY_MIB_DEFAULT: u64 = 1_024;
/// On top of a limit, for the guest's kernel.
const KERNEL_MIB: u64 = 80;
/// Docker lets an unhealthy container run on, so files rarely allow for a slow start.
const START_PERIOD_MS_MIN: u64 = 180_000;

type Part = fn(&mut Project<'_>, &Field<'_>, &mut Entry) -> Result<()>;

/// Adds the app, or its problems, to the project.
pub(crate) fn translate(project: &mut Project<'_>, name: &str, service: &Field<'_>) {
    let mut app = Entry::new(project.qualified(name), service);
    let mut outcomes = vec![project.check_keys(service, &keys::SERVICE)];
    for part in [
        build::image as Part,
        networks::extra_hosts,
        program,
        environment,
        health,
        deployment,
        resources,
        networks::translate,
        ports::translate,
    ] {
        outcomes.push(part(project, service, &mut app));
    }
    for (key, part) in [("volumes", mounts::volume as Part), ("secrets", mounts::secret), ("configs", mounts::config)] {
        outcomes.extend(service.items_at(key).iter().map(|item| part(project, item, &mut app)));
    }
    outcomes.push(relations(project, name, service, &mut app));
    outcomes.push(app.extend(service));
    outcomes.push(image_volumes::add(project, service, &mut app));
    outcomes.push(project.manifest.add("apps", app, service));
    project.problems.extend(outcomes.into_iter().filter_map(Result::err));
}

/// Takes over keys that differ only in their names. An empty value counts as none.
fn copy(from: &Field<'_>, app: &mut Entry, names: &[(&str, &str)]) -> Result<()> {
    for (key, setting) in names {
        if let Some(field) = from.get(key)
            && !field.text()?.is_empty()
        {
            app.set(setting, &field, field.text()?);
        }
    }
    Ok(())
}

fn program(project: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    let mut arguments = Vec::new();
    if let Some(entrypoint) = service.get("entrypoint") {
        let mut words = entrypoint.words()?.into_iter();
        app.set("entrypoint", &entrypoint, words.next().unwrap_or_default());
        arguments.extend(words);
    }
    if !service.flag_at("init", false)? {
        app.set("pid_1", service, true);
    }
    let command = service.get("command");
    if let Some(command) = &command {
        if command.words()?.is_empty() && service.get("entrypoint").is_none() {
            project.note(
                command,
                "is empty, so the image's command is used; to drop that, repeat the image's `entrypoint`",
            );
        }
        arguments.extend(command.words()?);
    }
    app.set("command", command.as_ref().unwrap_or(service), arguments);
    copy(
        service,
        app,
        &[
            ("user", "user"),
            ("hostname", "hostname"),
            ("working_dir", "workdir"),
            ("stop_signal", "stop_signal"),
            ("stop_grace_period", "stop_grace"),
        ],
    )
}

fn environment(project: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    let given = service.get("environment");
    let own = given.as_ref().map(Field::pairs).transpose()?.unwrap_or_default();
    let known: BTreeMap<_, _> = own.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect();
    let mut values = BTreeMap::new();
    for file in service.items_at("env_file") {
        project.note_keys(&file, &keys::ENV_FILE);
        file.get("format").map_or(Ok(()), |format| project.note_value(&format, "raw"))?;
        let written = if file.is_map() { file.require("path")?.text()? } else { file.text()? };
        let path = file.resolve(&written);
        if path.exists() || file.flag_at("required", true)? {
            let is_raw = file.text_at("format")?.as_deref() == Some("raw");
            let read = file.variables().read_file(&path, is_raw, &known, values);
            values = read.map_err(|error| file.problem(format!("{written} {error}")))?;
        }
    }
    for (name, value) in own {
        match value {
            Some(value) => values.insert(name, value),
            None => values.remove(&name),
        };
    }
    let all: Vec<_> = values.iter().map(|(name, value)| format!("{name}={value}")).collect();
    app.set("env", given.as_ref().unwrap_or(service), all);
    Ok(())
}

fn health(project: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    let Some(check) = service.get("healthcheck") else { return Ok(()) };
    project.check_keys(&check, &keys::HEALTH)?;
    let test = check.texts_at("test")?;
    let words: Vec<_> = test.iter().map(String::as_str).collect();
    if words == ["NONE"] || check.flag_at("disable", false)? {
        app.set("health_cmd", &check, "none");
        return Ok(());
    }
    let command = match &words[..] {
        [] => {
            project.note(&check, "has no `test`, and is ignored");
            return Ok(());
        }
        ["CMD", words @ ..] => shlex::try_join(words.iter().copied()).map_err(|error| check.problem(error))?,
        ["CMD-SHELL", command, ..] | [command] => (*command).to_owned(),
        _ => return Err(check.problem("needs a `test` that begins with CMD, CMD-SHELL or NONE")),
    };
    let start_ms = match check.get("start_period") {
        Some(field) => rpc::parse_time(&field.text()?).ok_or_else(|| field.problem("must be a time such as 1m30s"))?,
        None => 0,
    };
    app.set("health_cmd", &check, command);
    app.set("health_interval", &check, "30s");
    app.set("health_timeout", &check, "30s");
    app.set("health_start_period", &check, format!("{}ms", start_ms.max(START_PERIOD_MS_MIN)));
    app.set("ready_timeout", &check, format!("{}ms", start_ms.saturating_add(START_PERIOD_MS_MIN)));
    copy(&check, app, &[("interval", "health_interval"), ("timeout", "health_timeout"), ("retries", "health_retries")])
}

fn deployment(project: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    for (path, keys) in [
        ("deploy", &keys::DEPLOY),
        ("deploy.update_config", &keys::UPDATE),
        ("deploy.restart_policy", &keys::RESTART),
        ("deploy.resources.limits", &keys::RESOURCES),
        ("deploy.resources.reservations", &keys::RESOURCES),
    ] {
        if let Some(map) = service.get(path) {
            project.check_keys(&map, keys)?;
        }
    }
    if let Some(resources) = service.get("deploy.resources") {
        project.note_keys(&resources, &keys::RESOURCE_KINDS);
    }
    if let Some(mode) = service.get("deploy.mode")
        && mode.text()? != "replicated"
    {
        return Err(mode.problem("is not possible: set `replicas`, and `x-muster: {spread: required}`"));
    }
    if let Some(order) = service.get("deploy.update_config.order") {
        project.note_value(&order, "start-first stop-first")?;
        app.set("stop_first", &order, order.text()? == "stop-first");
    }
    app.set("restart", service, "on-failure");
    if let Some(restart) = service.get("deploy.restart_policy.condition").or(service.get("restart")) {
        match restart.text()?.split(':').next().unwrap_or_default() {
            "always" | "unless-stopped" | "any" => app.set("restart", &restart, "always"),
            "on-failure" if restart.text()?.contains(':') => {
                project.note(
                    &restart,
                    "has a number of attempts, which is ignored: a replica that fails is always replaced",
                );
            }
            "no" | "none" => project.note(&restart, "is not followed: a replica that fails is started again"),
            "" | "on-failure" => {}
            _ => return Err(restart.problem("must be no, always, on-failure or unless-stopped")),
        }
    }
    app.set("replicas", service, 1);
    copy(service, app, &[("scale", "replicas"), ("deploy.replicas", "replicas")])
}

fn resources(_: &mut Project<'_>, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    let mib = |field: &Field<'_>| {
        let text = field.text()?;
        // Docker has the same minimum, and takes 0 for no limit.
        let bytes = text.parse().ok().or(rpc::parse_size(&text)).filter(|bytes| !(1..6 << 20).contains(bytes));
        let bytes = bytes.ok_or_else(|| field.problem("must be a size such as 512m, and at least 6m"))?;
        Ok(bytes.div_ceil(1 << 20) + KERNEL_MIB)
    };
    let limit = service.get("deploy.resources.limits.memory").or(service.get("mem_limit"));
    let reservation = service.get("deploy.resources.reservations.memory").or(service.get("mem_reservation"));
    match (limit, reservation) {
        (Some(limit), _) if mib(&limit)? > KERNEL_MIB => app.set("memory_mib", &limit, mib(&limit)?),
        (_, Some(reservation)) => app.set("memory_mib", &reservation, mib(&reservation)?.max(MEMORY_MIB_DEFAULT)),
        _ => app.set("memory_mib", service, MEMORY_MIB_DEFAULT),
    }
    if let Some(field) = service.get("deploy.resources.limits.cpus").or(service.get("cpus")) {
        let cpus = field
            .text()?
            .parse::<f64>()
            .ok()
            .filter(|cpus| *cpus >= 0.0)
            .ok_or_else(|| field.problem("must be a number such as 0.5"))?;
        let percent = (cpus * 100.0).round() as u64;
        app.set("cpus", &field, percent.div_ceil(100).max(1));
        if !percent.is_multiple_of(100) {
            app.set("cpu_percent", &field, percent);
        }
    }
    Ok(())
}

/// The names by which other services know this one, and who waits for whom.
fn relations(project: &mut Project<'_>, name: &str, service: &Field<'_>, app: &mut Entry) -> Result<()> {
    app.set("project", service, project.name.as_str());
    add_alias(project, service, name, app);
    for field in ["container_name", "hostname"].into_iter().filter_map(|key| service.get(key)) {
        add_alias(project, &field, &field.text()?, app);
    }
    for (_, need) in service.named_at("depends_on")? {
        project.note_keys(&need, &keys::DEPENDENCY);
        if need.flag_at("restart", false).unwrap_or(false) {
            project.note(&need, "has `restart`, which is ignored: an update of that service does not restart this one");
        }
    }
    let awaited = project.dependencies(service)?;
    for link in service.items_at("links") {
        if !awaited.iter().any(|other| link.text().is_ok_and(|link| link.split(':').next() == Some(other))) {
            project.note(&link, "does not make this service wait for the other; add that to `depends_on`");
        }
    }
    for other in awaited {
        app.push("after", service, project.qualified(&other));
    }
    for (_, other) in project.root.require("services")?.entries()? {
        for link in other.items_at("links") {
            if let Some(alias) = link.text()?.strip_prefix(&format!("{name}:")) {
                add_alias(project, &link, alias, app);
            }
        }
        if let Some(need) = other.get("depends_on").and_then(|all| all.entry(name))
            && need.text_at("condition")?.as_deref() == Some("service_completed_successfully")
        {
            app.set("restart", &need, "never");
            // A migration must not be stopped halfway.
            app.set("ready_timeout", &need, "24h");
        }
    }
    Ok(())
}
