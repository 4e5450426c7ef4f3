//! `group.configure`: changes the settings of a share group.

use std::collections::BTreeMap;

use coordinator::share::{SETTINGS, SettingError, ShareSettings};
use metadata::{Command, Metadata};
use ports::Ports;
use rpc::{Call, Example, Idempotency, Method, OpError, Operation, Permission, Role, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{command, latest, not_valid};
use crate::rights;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Input {
    /// The group's name. It need not exist yet.
    #[schemars(length(min = 1, max = 249))]
    name: String,
    /// Settings by their names in Kafka, such as `share.auto.offset.reset=earliest`. The value `default` resets one.
    #[serde(default)]
    config: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    name: String,
    /// All settings, with the defaults.
    config: BTreeMap<String, String>,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Put, "/v1/groups/{name}/config");
    Operation::new("group.configure", "Change the settings of a share group", route, run)
        .docs("Shows all settings afterwards. They apply at once, and stay if the group is deleted.")
        .examples(&[Example {
            command: "muster group configure mailers --config share.auto.offset.reset=earliest",
            says: "begin with the oldest record",
        }])
        .changes_state(Permission::Operate, Idempotency::Idempotent)
        .audited(&["config"])
        .positional_names(&["name"])
        .text(|output: Output| {
            human::table(
                &["SETTING", "VALUE"],
                &output.config.into_iter().map(|(key, value)| vec![key, value]).collect::<Vec<_>>(),
            )
        })
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let name = input.name.clone();
    let (_, metadata) = command(&call, plan(&call, &*latest(&call).await?, input)?).await?;
    let defaults = SETTINGS.map(|(key, default, _)| (key.to_owned(), default.to_owned()));
    Ok(Output {
        config: defaults.into_iter().chain(metadata.group_settings.get(&name).cloned().unwrap_or_default()).collect(),
        name,
    })
}

pub(super) fn plan(call: &Call<Ports>, metadata: &Metadata, Input { name, config }: Input) -> Result<Command, OpError> {
    if let Some(unknown) = config.keys().find(|key| SETTINGS.iter().all(|(known, ..)| known != key)) {
        return Err(not_valid("config", SettingError::Unknown(unknown.clone())));
    }
    let changes: Vec<_> =
        config.into_iter().map(|(key, value)| (key, Some(value).filter(|value| value != "default"))).collect();
    let settings = metadata.changed_group_settings(&name, &changes).map_err(|refusal| not_valid("config", refusal))?;
    if let Some(topic) = ShareSettings::parse(&settings).unwrap_or_default().dead_letter_topic {
        rights::topic(call, Role::Operator, &topic)?;
    }
    Ok(Command::ConfigureGroup { group: name, changes })
}
