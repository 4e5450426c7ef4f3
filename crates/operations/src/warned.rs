//! The result of a call that has succeeded, but has consequences which its caller may not expect.

use rpc::human;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Warned<T> {
    #[serde(flatten)]
    pub result: T,
    /// Consequences that you may not expect, each with what to do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl<T> Warned<T> {
    /// The result's text, and a line for each warning.
    pub fn text(self, of_result: impl FnOnce(T) -> String) -> String {
        let warnings: String = self.warnings.iter().map(|it| format!("\nwarning: {}", human::one_line(it))).collect();
        of_result(self.result) + &warnings
    }
}
