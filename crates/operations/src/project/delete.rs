//! `project.delete`: removes a project as a whole.

use base::limits::REQUEST_DEADLINE_DEFAULT;
use base::{ErrorCode, Millis};
use compute::VolumeChange;
use futures::future::{Either, select};
use futures::{StreamExt, stream};
use metadata::{AppChange, Command, ImageChange, Metadata};
use ports::Ports;
use rpc::{
    Call, Example, Guard, Idempotency, Method, OpError, Operation, Permission, Role, Typed, WRITE_ERRORS, human,
    require,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{command_again, latest};

/// A guest may take ten minutes to write its volumes out.
const GONE_WITHIN: Millis = Millis(720_000);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The project's name.
    #[schemars(length(min = 1, max = 48))]
    name: String,
    /// Also delete the volumes that were created for it, with all their data.
    #[serde(default)]
    volumes: bool,
}

/// The fate of one part of the project.
#[derive(Serialize, Deserialize, JsonSchema)]
struct Step {
    kind: Kind,
    name: String,
    state: State,
}

#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Kind {
    App,
    Image,
    Volume,
    Secret,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum State {
    Stopping,
    Deleted,
    Kept,
}

pub(super) fn operation() -> Operation<Ports> {
    let route = (Method::Delete, "/v1/projects/{name}");
    Operation::streaming("project.delete", "Delete the apps, images and build cache of a project", route, run)
        .docs("Reports each part, and ends when all are gone. Volumes stay unless you ask, and secrets always. If it is interrupted, run it again.")
        .examples(&[
            Example { command: "muster project delete shop", says: "like `docker compose down`" },
            Example { command: "muster project delete shop --volumes", says: "delete its data too" },
        ])
        .permission(Permission::Operate)
        .idempotency(Idempotency::Idempotent)
        .guard(Guard::Handler)
        .errors(WRITE_ERRORS)
        .positional(&["name"])
        .aliases(&["rm"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Typed<Step>, OpError> {
    require(&call.principal, Role::Operator, &format!("{}-", input.name))?;
    let project = super::find(&call, &*latest(&call).await?, &input.name)?;
    // A volume that stays may not have been filled yet.
    let fills_kept_volume =
        |image: &String| !input.volumes && project.volumes.iter().any(|it| image.strip_suffix(".first") == Some(it));
    let (kept_images, images) = project.images.iter().cloned().partition(fills_kept_volume);
    let mut steps = Vec::new();
    for (kind, names, state) in [
        (Kind::App, project.apps.clone(), State::Stopping),
        (Kind::App, project.apps, State::Deleted),
        (Kind::Image, images, State::Deleted),
        (Kind::Image, kept_images, State::Kept),
        (Kind::Volume, project.caches, State::Deleted),
        (Kind::Volume, project.volumes, if input.volumes { State::Deleted } else { State::Kept }),
        (Kind::Volume, Vec::from_iter(project.other_volumes), State::Kept),
        (Kind::Secret, Vec::from_iter(project.secrets), State::Kept),
    ] {
        steps.extend(names.into_iter().map(|name| Step { kind, name, state }));
    }
    for step in steps.iter().filter(|step| step.state != State::Kept) {
        require(&call.principal, Role::Operator, &step.name)?;
    }
    Ok(stream::try_unfold((call, steps.into_iter()), |(call, mut steps)| async move {
        let Some(step) = steps.next() else { return Ok(None) };
        take(&call, &step).await?;
        Ok(Some((step, (call, steps))))
    })
    .boxed())
}

async fn take(call: &Call<Ports>, step: &Step) -> Result<(), OpError> {
    let name = step.name.clone();
    match (step.kind, step.state) {
        (_, State::Kept) | (Kind::Secret, _) => Ok(()),
        (Kind::App, State::Stopping) => delete(call, Command::ChangeApp { name, change: AppChange::Delete }).await,
        (Kind::App, State::Deleted) => {
            until_gone(call, &name, |state| state.apps.get(&name).is_some_and(|app| app.deleting)).await
        }
        (Kind::Image, _) => delete(call, Command::ChangeImages { change: ImageChange::Delete { name } }).await,
        (Kind::Volume, _) => {
            delete(call, Command::ChangeVolume { name, change: VolumeChange::Delete }).await?;
            until_gone(call, &step.name, |state| state.volumes.contains_key(&step.name)).await
        }
    }
}

async fn delete(call: &Call<Ports>, command: Command) -> Result<(), OpError> {
    match command_again(call, call.clock.now().mono.plus(REQUEST_DEADLINE_DEFAULT), command).await {
        Err(error) if error.code != ErrorCode::NotFound => Err(error),
        _ => Ok(()),
    }
}

async fn until_gone(call: &Call<Ports>, name: &str, exists: impl Fn(&Metadata) -> bool) -> Result<(), OpError> {
    let deadline = call.clock.now().mono.plus(GONE_WITHIN);
    let mut metadata = call.context.core.metadata();
    while exists(&metadata) {
        let changed = call.context.core.metadata_after(metadata.applied);
        let Either::Left((next, _)) = select(changed, call.clock.sleep_until(deadline)).await else {
            return Err(OpError::new(ErrorCode::DeadlineExceeded, format!("{name} is still being deleted"))
                .hint("see in `muster status` whether its node is down, and run this again"));
        };
        metadata = next;
    }
    Ok(())
}

fn text(step: Step) -> String {
    let kind = match step.kind {
        Kind::App => "app",
        Kind::Image => "image",
        Kind::Volume => "volume",
        Kind::Secret => "secret",
    };
    let name = human::one_line(&step.name);
    match step.state {
        State::Stopping => format!("{kind} {name} is stopping"),
        State::Deleted => format!("{kind} {name} is deleted"),
        State::Kept => format!("{kind} {name} is kept; `muster {kind} delete {name}` deletes it"),
    }
}
