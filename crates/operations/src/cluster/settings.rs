//! `cluster.settings`: the settings of the whole cluster.

use metadata::cluster_settings::ClusterSetting;
use ports::Ports;
use rpc::{Call, Column, Example, Method, NoInput, OpError, Operation, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::latest;

#[derive(Serialize, Deserialize, JsonSchema)]
struct Output {
    settings: Vec<ClusterSettingView>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct ClusterSettingView {
    name: String,
    value: String,
    /// `cluster` if it was set, otherwise `default`. A node's flags or `MUSTER_LOG` can replace a default on that node.
    source: String,
    /// What the setting does.
    description: String,
}

const COLUMNS: &[Column] =
    &[Column::plain("SETTING", "/name"), Column::plain("VALUE", "/value"), Column::plain("SOURCE", "/source")];

pub(crate) fn operation() -> Operation<Ports> {
    let summary = "Show the defaults of topics and the other settings of the cluster";
    Operation::new("cluster.settings", summary, (Method::Get, "/v1/cluster/config"), run)
        .docs("They have the names of Kafka's broker settings. `cluster configure` changes them.")
        .examples(&[Example { command: "muster cluster settings", says: "each value, and whether it was set" }])
        .reads_state()
        .text(|output: Output| human::table_of(COLUMNS, &output.settings))
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = latest(&call).await?;
    let view = |setting: ClusterSetting| {
        let (value, source) = match metadata.cluster_setting(setting.key) {
            Some(value) => (value, "cluster"),
            None => (setting.default, "default"),
        };
        ClusterSettingView { name: setting.key.into(), value, source: source.into(), description: setting.says.into() }
    };
    Ok(Output { settings: metadata.known_settings().map(view).collect() })
}
