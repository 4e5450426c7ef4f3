//! Three tools through which an agent finds and calls those that are not listed. Every listed tool takes room in each request
//! to the model, and several clients refuse long lists.

use base::ErrorCode;
use rmcp::model::ToolAnnotations;
use rpc::OpError;
use serde_json::{Value, json};

use crate::{Tool, Tools};

const FIND: &str = "tool_find";
const READ: &str = "tool_read";
const CHANGE: &str = "tool_change";
pub(crate) const COUNT: usize = 3;

/// The meaning of a call by a tool's name.
pub(crate) enum Target {
    Operation(Box<Tool>, Value),
    Answer(Value),
}

impl Tools {
    /// Those of the three that have something to offer. Reads have their own, since clients ask the user about changes.
    pub(crate) fn catalog(&self) -> Vec<rmcp::model::Tool> {
        let subjects = self.unlisted_subjects().join(", ");
        let finds = format!(
            "Lists the tools of a subject, or gives the arguments of one tool. There are more for: {subjects}."
        );
        let calls = format!("Get its arguments from {FIND} first.");
        let mut catalog = Vec::new();
        if !subjects.is_empty() {
            catalog.push(describe(FIND, "Find more tools", &finds));
        }
        if self.unlisted().any(|tool| !tool.changes()) {
            catalog.push(describe(READ, "Call a tool that is not listed and changes nothing", &calls));
        }
        if self.unlisted().any(Tool::changes) {
            catalog.push(describe(CHANGE, "Call a tool that is not listed and makes changes", &calls));
        }
        catalog
    }

    pub(crate) fn target(&self, name: &str, mut input: Value) -> Result<Target, OpError> {
        if ![FIND, READ, CHANGE].contains(&name) {
            return Ok(Target::Operation(Box::new(self.get(name)?.clone()), input));
        }
        // The tool's own schema judges its arguments.
        let arguments = input.as_object_mut().and_then(|fields| fields.remove("arguments")).unwrap_or_default();
        rpc::validate(&schema(name), &mut input)?;
        let wanted = input["name"].as_str().unwrap_or_default();
        let of_subject: Vec<_> = self.offered().filter(|tool| tool.subject() == wanted).map(Tool::row).collect();
        if name == FIND && !of_subject.is_empty() {
            return Ok(Target::Answer(json!({ "tools": of_subject })));
        }
        let tool = self.get(wanted).map_err(|error| match error.code {
            ErrorCode::NotFound => OpError { code: ErrorCode::InvalidArgument, ..error },
            _ => error,
        })?;
        match name {
            FIND => Ok(Target::Answer(
                json!({ "tool": tool.describe(), "call_with": if tool.changes() { CHANGE } else { READ } }),
            )),
            READ if tool.changes() => Err(OpError::field("name", format!("makes changes: call it with {CHANGE}"))),
            _ => Ok(Target::Operation(Box::new(tool.clone()), arguments)),
        }
    }
}

fn describe(name: &'static str, title: &str, docs: &str) -> rmcp::model::Tool {
    let schema = schema(name).as_object().cloned().unwrap_or_default();
    let hints = ToolAnnotations::new().read_only(name != CHANGE).destructive(name == CHANGE);
    rmcp::model::Tool::new(name, format!("{title}. {docs}"), schema).with_title(title).with_annotations(hints)
}

fn schema(name: &str) -> Value {
    let properties = match name {
        FIND => json!({ "name": { "type": "string", "description": "A subject, or the name of a tool." } }),
        _ => json!({
            "name": { "type": "string", "description": "The name of the tool." },
            "arguments": { "type": "object", "additionalProperties": true, "description": "Its arguments." },
        }),
    };
    json!({ "type": "object", "properties": properties, "required": ["name"], "additionalProperties": false })
}
