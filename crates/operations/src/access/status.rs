//! `access.status`: whether logins are required, and who has none yet.

use auth::AccessMode;
use ports::Ports;
use rpc::{Call, Example, Method, NoInput, OpError, Operation, READ_ERRORS, Scope};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::report::{self, Survey, survey_all};

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    pub mode: AccessMode,
    #[serde(flatten)]
    pub(super) survey: Survey,
}

impl Output {
    /// Whether requiring logins now would cut off a Kafka client, or one that streams.
    #[must_use]
    pub fn has_connected_clients(&self) -> bool {
        self.survey.clients_without_login.iter().any(|client| client.connections > 0)
    }
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/access");
    Operation::new("access.status", "Show whether logins are required, and the clients without one", route, run)
        .docs("Asks all nodes. A client is listed while it is connected, and for at least a minute.")
        .examples(&[Example { command: "muster access status", says: "see who still has to migrate" }])
        .scope(Scope::EveryNode)
        .errors(READ_ERRORS)
        .text(text)
}

async fn run(call: Call<Ports>, _: NoInput) -> Result<Output, OpError> {
    let metadata = call.context.core.metadata();
    Ok(Output { mode: metadata.access.mode, survey: survey_all(&call, &metadata, 0).await })
}

pub(super) fn text(output: Output) -> String {
    report::text(output.mode, &output.survey)
}
