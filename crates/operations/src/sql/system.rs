//! The system tables. Each is the output of a `list` operation, so it has the same fields and the same rights.

use std::sync::Arc;

use auth::Principal;
use futures::future::BoxFuture;
use ports::{Ports, SYSTEM_TABLES, unexpected};
use query_protocol::Objects;
use rpc::{Authenticator, Clock, Credentials, Invocation, Observer, OpError, Output, Pipeline, Record, Registry};
use serde_json::json;

/// Reads them for callers that another call has admitted.
pub struct SystemTables {
    pub registry: Arc<Registry<Ports>>,
    pub ports: Arc<Ports>,
    pub clock: Arc<dyn Clock>,
}

impl SystemTables {
    /// The schema of a table, without rows.
    ///
    /// # Errors
    /// There is no such table.
    pub fn describe(&self, table: &str) -> Result<Objects, OpError> {
        let spec = self.registry.get(operation_of(table)?).ok_or_else(unexpected)?.spec();
        Ok(Objects { schema: spec.output()["properties"][table]["items"].clone(), ..Objects::default() })
    }

    /// # Errors
    /// Those of the table's operation.
    pub async fn page(&self, caller: &Principal, table: &str, after: Option<String>) -> Result<Objects, OpError> {
        let admitted = Arc::new(Admitted(caller.clone()));
        let pipeline =
            Pipeline::new(self.registry.clone(), self.ports.clone(), self.clock.clone(), admitted.clone(), admitted);
        let input = after.map_or_else(|| json!({}), |after| json!({ "after": after }));
        let invocation = Invocation { operation: operation_of(table)?.to_owned(), input, ..Invocation::default() };
        let Output::Value(mut output) = pipeline.invoke(invocation).await? else { return Err(unexpected()) };
        Ok(Objects {
            rows: serde_json::from_value(output[table].take()).map_err(|_| unexpected())?,
            next: output["next"].as_str().map(str::to_owned),
            warnings: output["unreachable"].as_array().into_iter().flatten().map(rpc::human::text).collect(),
            ..self.describe(table)?
        })
    }
}

fn operation_of(table: &str) -> Result<&'static str, OpError> {
    let found = SYSTEM_TABLES.iter().find(|(name, _)| *name == table).map(|(_, operation)| *operation);
    found.ok_or_else(|| OpError::not_found(format!("there is no table system.{table}")))
}

/// The query's own call is authenticated, audited and counted.
struct Admitted(Principal);

impl Authenticator for Admitted {
    fn authenticate<'a>(&'a self, _: &'a Credentials) -> BoxFuture<'a, Result<Principal, OpError>> {
        Box::pin(std::future::ready(Ok(self.0.clone())))
    }
}

impl Observer for Admitted {
    fn audit(&self, _: &Record) {}
    fn metrics(&self, _: &Record) {}
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_table_is_a_list_that_changes_nothing() {
        let registry = crate::registry().unwrap();
        for (table, operation) in ports::SYSTEM_TABLES {
            let spec = registry.get(operation).unwrap().spec();
            assert_eq!(spec.idempotency, rpc::Idempotency::Read);
            assert!(spec.output()["properties"][table]["items"]["properties"].is_object(), "{table}");
        }
    }
}
