//! Loads a compiled module. All chosen nodes check it before the first one loads it.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::observe::reports;
use crate::cluster::halfway_to;
use crate::events::listed;
use crate::protocol::deadline_in;
use crate::scripts::{Script, source};
use crate::term::{atom, binary};
use crate::{Cluster, Error};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadOptions {
    /// A `.beam` file in base64.
    pub code: String,
    /// Empty for all nodes.
    pub nodes: Vec<String>,
    /// Kills the processes that still run the module's version before the last.
    pub purge: bool,
}

/// A module on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Loaded {
    pub node: String,
    pub module: String,
    /// `added`, `replaced` or `unchanged`.
    pub outcome: String,
}

impl Cluster {
    /// # Errors
    /// If a node does not answer, or refuses the module. The error names the nodes that have loaded it, if any have.
    pub async fn load(&self, options: &LoadOptions, timeout: Duration) -> Result<Vec<Loaded>, Error> {
        let deadline = deadline_in(timeout);
        let mut nodes = BTreeSet::new();
        for name in &options.nodes {
            nodes.insert(self.select_one(Some(name), deadline).await?);
        }
        if nodes.is_empty() {
            nodes.extend(self.select(None, deadline).await?);
        }
        let [check, load] = ["check", "load"].map(|step| {
            Script::new(source!("load"))
                .with("Code", binary(&options.code))
                .with("Purge", atom(&options.purge.to_string()))
                .with("Step", atom(step))
        });
        try_join_all(nodes.iter().map(|node| self.ask(node, &check, halfway_to(deadline)))).await?;
        let answers = join_all(nodes.iter().map(|node| self.ask(node, &load, deadline))).await;
        let (loaded, failed) = reports::<Loaded>(nodes.into_iter().zip(answers).collect());
        if failed.is_empty() {
            return Ok(loaded);
        }
        let failures = listed(failed.iter().map(|it| format!("{}: {}", it.node, it.reason)));
        Err(Error::Refused(format!(
            "{failures}; the module is loaded on [{}]",
            listed(loaded.iter().map(|it| &it.node))
        )))
    }
}
