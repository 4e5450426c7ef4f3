//! `topic.export`: a topic as Parquet files. The caller stores them, so a node writes nowhere and needs no credentials.

use std::future::ready;

use futures::{StreamExt, TryStreamExt};
use ports::{Ports, keeper};
use query_protocol::limits::QUERY_TIME_MAX;
use query_protocol::{Job, Output};
use rpc::{Call, Method, OpError, Operation, Role, Typed};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rights;
use crate::sql::dispatch;
use crate::sql::query::{Progress, Summary};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Input {
    /// The topic's name.
    #[schemars(length(min = 1, max = 249))]
    pub name: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Item {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<FilePiece>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// The last item. Without it, files are missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<Summary>,
}

/// Files come one after the other.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FilePiece {
    pub name: String,
    /// The next bytes, in base64.
    pub data: String,
    /// Whether these are the file's last bytes.
    pub complete: bool,
}

pub(crate) fn operation() -> Operation<Ports> {
    let route = (Method::Get, "/v1/topics/{name}/export");
    dispatch::runs_job(Operation::streaming("topic.export", "Write a topic as Parquet files", route, run))
.docs("Exports the committed records with the columns that `muster sql` shows. All files have the same columns, \
             and DuckDB, pyarrow and Spark read them as one table.")
.examples(&[
rpc::Example { command: "muster topic export orders ./orders", says: "into a new directory on this machine" },
rpc::Example { command: "muster topic export orders s3://lake/orders --access-key-id KEY --secret-access-key-file secret.txt", says: "into a bucket" },
])
.positional(&["name"])
}

async fn run(call: Call<Ports>, Input { name }: Input) -> Result<Typed<Item>, OpError> {
    rights::topic(&call, Role::Viewer, &name)?;
    let metadata = dispatch::state(&call).await?;
    let node = keeper(&metadata, super::find(&metadata, &name)?);
    let outputs = dispatch::run(&call, node, &Job::Export { topic: name }, QUERY_TIME_MAX);
    Ok(outputs.try_filter_map(|output| ready(Ok(item(output)))).boxed())
}

fn item(output: Output) -> Option<Item> {
    let mut item = Item::default();
    match output {
        Output::File { name, data, is_complete } => item.file = Some(FilePiece { name, data, complete: is_complete }),
        Output::Progress(progress) => item.progress = Some(progress.into()),
        Output::Done(summary) => item.summary = Some(summary.into()),
        _ => return None,
    }
    Some(item)
}
