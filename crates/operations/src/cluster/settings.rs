//! `cluster.settings`: the settings of the whole cluster.

use metadata::cluster_settings::{self, ClusterSetting};
use rpc::{Call, Column, Example, Human, Method, NoInput, OpError, Operation, Scope, human};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::Ports;
use crate::common::{READ_ERRORS, latest};

#[derive(Serialize, JsonSchema)]
struct Output {
    settings: Vec<ClusterSettingView>,
}

#[derive(Serialize, JsonSchema)]
struct ClusterSettingView {
    name: &'static str,
    value: String,
    /// `cluster` if it was set, otherwise `default`. A node's flags or `MUSTER_LOG` can replace a default on that node.
    source: &'static str,
    /// What the setting does.
    description: &'static str,
}

const COLUMNS: &[Column] =
    &[Column::plain("SETTING", "/name"), Column::plain("VALUE", "/value"), Column::plain("SOURCE", "/source")];

pub(crate) fn operation() -> Operation<Ports> {
    let summary = "Show the defaults of topics and the other settings of the cluster";
    Operation::new("cluster.settings", summary, (Method::Get, "/v1/cluster/config"), run)
        .docs("They have the names of Kafka's broker settings. `cluster configure` changes them.")
        .examples(&[Example { command: "muster cluster settings", says: "each value, and whether it was set" }])
        .scope(Scope::Leader)
        .errors(READ_ERRORS)
        .human(Human::Text(text))
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let view = |setting: ClusterSetting| {
        let (value, source) = match metadata.cluster_setting(setting.key) {
            Some(value) => (value, "cluster"),
            None => (setting.default, "default"),
        };
        ClusterSettingView { name: setting.key, value, source, description: setting.says }
    };
    Ok(Output { settings: cluster_settings::all().map(view).collect() })
}

fn text(output: &Value) -> String {
    human::json_table(COLUMNS, output["settings"].as_array().map_or(&[], Vec::as_slice))
}
