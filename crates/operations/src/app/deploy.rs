//! `app.deploy`: creates an app, or rolls out new settings.

use base::{ClusterVersion, ErrorCode};
use compute::ImageKind;
use compute::app::{AppRecord, AppSpec};
use metadata::{AppChange, Metadata};
use ports::Ports;
use rpc::human::count;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::{AppSettings, unset};
use super::{AppView, WAIT, claims};
use crate::common::latest;
use crate::vm::settings::{names_a_program, with_flags};
use crate::warned::Warned;

#[derive(Deserialize, JsonSchema)]
pub(super) struct Input {
    /// Lower-case letters, digits and `-`, as in a host name.
    #[schemars(length(min = 1, max = 50))]
    name: String,
    #[serde(flatten)]
    settings: AppSettings,
    /// Settings to remove, such as `publish`, `ready-path`, `env:NAME` or `file:PATH`.
    #[serde(default)]
    #[schemars(length(max = 1_024))]
    unset: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    /// Whether there is a new revision.
    changed: bool,
    #[serde(flatten)]
    app: AppView,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Post, "/v1/apps");
    let operation = Operation::new("app.deploy", "Create an app, or roll out new settings", route, run)
        .docs(
            "Settings that are not given stay as they are. Environment variables, files and secrets are added; \
             any other list is replaced. New replicas must be ready before old ones are drained and stopped. If \
             they do not become ready, the last working revision is restored.",
        )
        .examples(&[
            Example {
                command: "muster app deploy web --image nginx:1.27 --replicas 3 -p 8080:80 --wait",
                says: "three replicas behind port 8080 of every node",
            },
            Example {
                command: "muster app deploy web --image nginx:1.28 --wait",
                says: "update them without losing a request",
            },
        ])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .positional_names(&["name"])
        .text(|output: Warned<Output>| output.text(text));
    with_flags(operation).follow_up(WAIT).hidden(&["keep_root"])
}

async fn run(call: Call<Ports>, input: Input) -> Result<Warned<Output>, OpError> {
    let metadata = latest(&call).await?;
    let name = input.name.clone();
    let current = metadata.apps.get(&name).map(AppRecord::spec);
    let of_clone = input.settings.vm.open_clone_warning(&metadata, current.map(|spec| &spec.vm));
    let change = plan(&call, &metadata, input)?;
    let spec = if let Some(AppChange::Deploy { spec, .. }) = &change { Some(&**spec) } else { current };
    let of_volumes = spec.filter(|_| current.is_none()).and_then(volume_warning);
    let warnings = of_clone
        .into_iter()
        .chain(spec.and_then(idle_warning))
        .chain(of_volumes)
        .chain(spec.and_then(|spec| topic_warning(&metadata, spec)))
        .collect();
    let changed = matches!(change, Some(AppChange::Deploy { .. }));
    let app = match change {
        Some(change) => super::change(&call, &name, change).await?,
        None => AppView::current(&call, &metadata, super::find(&metadata, &name)?).await,
    };
    Ok(Warned { result: Output { changed, app }, warnings })
}

/// The warning for replicas that would count as ready although they run nothing.
pub(super) fn idle_warning(spec: &AppSpec) -> Option<String> {
    let options = spec.vm.options.as_deref()?;
    let brings_its_own = options.image.as_ref().is_some_and(|image| image.kind != ImageKind::Container);
    (!brings_its_own && !names_a_program(options)).then(|| {
        format!("the replicas run no program, because image {} has no command; give one after `--`, or as `command` in a file", spec.vm.image)
    })
}

/// The warning for a topic whose name may be misspelt.
pub(super) fn topic_warning(metadata: &Metadata, spec: &AppSpec) -> Option<String> {
    let topic = spec.scaling.as_ref()?.topics.iter().find(|topic| !metadata.topics.contains_key(*topic))?;
    Some(format!("there is no topic {topic} yet, whose records could wake or scale it"))
}

/// The warning for an image that expects a volume where there is none.
pub(super) fn volume_warning(spec: &AppSpec) -> Option<String> {
    let options = spec.vm.options.as_deref()?;
    let mounts =
        || options.disks.volumes.iter().map(|it| &it.path).chain(options.disks.folders().iter().map(|it| &it.path));
    let mut declared = options.image.as_ref()?.config.volumes.iter().flatten();
    let path = declared.find(|path| !mounts().any(|mount| std::path::Path::new(path).starts_with(mount)))?;
    Some(format!(
        "the image declares {path} as VOLUME, but its files are lost at each restart; mount a volume there, which limits the app to one replica"
    ))
}

/// The change that gives the app these settings, unless it has them.
pub(super) fn plan(call: &Call<Ports>, metadata: &Metadata, input: Input) -> Result<Option<AppChange>, OpError> {
    if let Some(reason) = metadata.too_early(ClusterVersion::V4) {
        return Err(OpError::new(ErrorCode::UnsupportedVersion, reason));
    }
    let app = metadata.apps.get(&input.name);
    let count = input.settings.replicas.or(app.map(|app| app.count)).unwrap_or(1);
    input.settings.vm.authorize(call, metadata)?;
    let mut current = app.map(|app| app.spec().clone());
    if let Some(spec) = &mut current {
        input.unset.iter().try_for_each(|setting| unset(spec, setting))?;
    }
    let spec = input.settings.apply(metadata, current)?;
    if let Some(project) = spec.project.as_ref().filter(|project| !input.name.starts_with(&format!("{project}-"))) {
        return Err(OpError::field("name", format!("must begin with `{project}-` in that project")));
    }
    // Earlier releases did not note `expose`, which alone is no reason to replace the replicas of a Compose project.
    let is_same = |old: &AppSpec| {
        *old == spec || (old.project.is_some() && *old == AppSpec { expected_port: None, ..spec.clone() })
    };
    // Deploying a revision that has failed tries it again.
    if let Some(app) = app.filter(|app| is_same(app.spec()) && app.failed != Some(app.target) && !app.deleting) {
        return Ok((count != app.count || app.failed.is_some()).then_some(AppChange::Scale(count)));
    }
    claims::authorize(call, metadata, app, &spec)?;
    Ok(Some(AppChange::Deploy { after: app.map_or(0, AppRecord::last_revision), spec: Box::new(spec), count }))
}

fn text(Output { changed, app }: Output) -> String {
    if changed {
        return app.rollout_text();
    }
    format!("app {} keeps revision {}, with {}", app.name, app.revision, count(app.replicas as usize, "replica"))
}
