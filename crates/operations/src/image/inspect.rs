//! `image.inspect`: one image, with the defaults that it gives to VMs.

use compute::ImageConfig;
use ports::Ports;
use rpc::{Call, Cell, Column, Example, Human, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ImageView;
use crate::listing::ReadInput;

#[derive(Deserialize, JsonSchema)]
struct Input {
    /// The image.
    #[schemars(length(min = 1, max = 255))]
    name: String,
    #[serde(flatten)]
    state: ReadInput,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    #[serde(flatten)]
    pub image: ImageView,
    /// The VMs that boot its file.
    vms: Vec<String>,
    entrypoint: Vec<String>,
    command: Vec<String>,
    env: Vec<String>,
    user: String,
    workdir: String,
    stop_signal: String,
    health_check: Option<String>,
    /// The paths that it declares as `VOLUME`.
    #[serde(default)]
    pub volumes: Vec<String>,
}

const FIELDS: &[Column] = &[
    Column::plain("name", "/name"),
    Column::plain("kind", "/kind"),
    Column { title: "size", pointer: "/size_mib", cell: Cell::Mebibytes },
    Column::plain("digest", "/digest"),
    Column::plain("source", "/source"),
    Column::plain("fingerprint", "/fingerprint"),
    Column::plain("nodes", "/nodes"),
    Column::plain("used by", "/vms"),
    Column::plain("entrypoint", "/entrypoint"),
    Column::plain("command", "/command"),
    Column::plain("environment", "/env"),
    Column::plain("user", "/user"),
    Column::plain("workdir", "/workdir"),
    Column::plain("stop signal", "/stop_signal"),
    Column::plain("health check", "/health_check"),
    Column::plain("volumes", "/volumes"),
    Column::duration("age", "/age_ms"),
];

pub(crate) fn operation() -> Operation<Ports> {
    Operation::new("image.inspect", "Show an image", (Method::Get, "/v1/images/{name}"), run)
        .docs("Shows where it came from, which nodes have it, which VMs use it, and what it runs by default.")
        .examples(&[Example { command: "muster image inspect shop", says: "everything about the image shop" }])
        .positional_names(&["name"])
        .reads_state()
        .human(Human::Record(FIELDS))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let metadata = input.state.read(&call).await?;
    let record = super::find(&metadata, &input.name)?;
    let ImageConfig { entrypoint, command, env, user, workdir, stop_signal, health, volumes, template: _ } =
        record.image.config.clone();
    let health_check = health.as_deref().map(crate::image::health_check);
    let (image, vms) =
        (super::view(&call, &metadata, &input.name, record), super::users(&call, &metadata, &record.image));
    Ok(Output {
        image,
        vms,
        entrypoint,
        command,
        env,
        user,
        workdir,
        stop_signal,
        health_check,
        volumes: volumes.unwrap_or_default(),
    })
}
