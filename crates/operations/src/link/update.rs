//! `link.update`: changes a link's settings.

use metadata::Command;
use metadata::links::LinkChange;
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, human};

use super::Named;
use super::settings::{Settings, probe};
use crate::common::{command, latest};

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("link.update", "Change the settings of a link", (Method::Post, "/v1/links/{name}/update"), run)
        .docs("A list replaces the old one, an empty value removes a text, and `--tls=false` switches TLS off. The source must be reachable. A topic stays linked until it is deleted here.")
        .examples(&[Example { command: "muster link update old --exclude scratch", says: "leave a topic out" }])
        .changes_state(Permission::Admin, Idempotency::Keyed)
        .audited(&["name", "from"])
        .positional(&["name"])
        .text(|output: Named| format!("link {} is updated", human::one_line(&output.name)))
}

async fn run(call: Call<Ports>, settings: Settings) -> Result<Named, OpError> {
    let name = settings.name.clone();
    let metadata = latest(&call).await?;
    let link = super::find(&metadata, &name)?;
    let spec = settings.applied_to(link.spec.clone())?;
    let source =
        if link.phase.copies() { probe(&call, &metadata, &name, &spec).await?.cluster } else { link.source.clone() };
    command(&call, Command::ChangeLink { name: name.clone(), change: LinkChange::Update(Box::new(spec), source) })
        .await?;
    Ok(Named { name })
}
