//! Which operations are offered, and how they are described.

use base::ErrorCode;
use ops::{Idempotency, OpError, Spec};
use rmcp::model::ToolAnnotations;
use serde_json::{Value, json};

use crate::stream;

const ALL: &str = "all";

/// A tool for every operation.
pub struct Tools(Vec<Tool>);

#[derive(Clone)]
pub struct Tool {
    /// Such as `vm_create`. The APIs of several models refuse dots.
    pub name: String,
    pub spec: Spec,
    allowed: bool,
}

impl Tools {
    /// Each of `allowed` is a tool, a group such as `vm`, or `all`.
    ///
    /// # Errors
    /// If one is none of these.
    pub fn new<'a>(specs: impl Iterator<Item = &'a Spec>, allowed: &[&str]) -> Result<Tools, OpError> {
        let mut tools: Vec<Tool> =
            specs.map(|spec| Tool { name: tool_name(spec.name), spec: spec.clone(), allowed: false }).collect();
        for given in allowed {
            let selector = tool_name(given.trim().trim_end_matches(".*").trim_end_matches("_*"));
            let selects = |tool: &Tool| tool.selectors().contains(&selector.as_str());
            if !tools.iter().any(selects) {
                let hint = suggestion(&selector, tools.iter().flat_map(Tool::selectors));
                return Err(
                    OpError::new(ErrorCode::InvalidArgument, format!("--allow {given:?} matches no tool")).hint(hint)
                );
            }
            for tool in &mut tools {
                tool.allowed |= selects(tool);
            }
        }
        Ok(Tools(tools))
    }

    pub fn offered(&self) -> impl Iterator<Item = &Tool> {
        self.0.iter().filter(|tool| tool.is_offered())
    }

    /// Fails with `not_found` or `permission_denied`.
    pub(crate) fn get(&self, name: &str) -> Result<&Tool, OpError> {
        match self.0.iter().find(|tool| tool.name == name) {
            Some(tool) if tool.is_offered() => Ok(tool),
            Some(_) => {
                Err(OpError::new(ErrorCode::PermissionDenied, format!("{name} makes changes, and is not allowed"))
                    .hint(format!("the user can allow it with `muster mcp --allow {name}`")))
            }
            None => {
                let name = ops::human::shorten(name, 80);
                let hint = suggestion(&name, self.offered().map(|tool| tool.name.as_str()));
                Err(OpError::new(ErrorCode::NotFound, format!("there is no tool {name:?}")).hint(hint))
            }
        }
    }
}

impl Tool {
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.spec.idempotency == Idempotency::Read
    }

    fn is_offered(&self) -> bool {
        self.allowed || self.is_read_only()
    }

    fn selectors(&self) -> [&str; 3] {
        [&self.name, self.spec.name.split('.').next().unwrap_or_default(), ALL]
    }

    pub(crate) fn input_schema(&self) -> Value {
        let mut schema = self.spec.input().clone();
        // Some clients require it, even if it is empty.
        if schema["properties"].is_null() {
            schema["properties"] = json!({});
        }
        if !self.allowed
            && let Some((field, fields)) = self.spec.changes_with.zip(schema["properties"].as_object_mut())
        {
            fields.retain(|name, _| name != field);
        }
        if self.spec.streams {
            stream::add_fields(&mut schema["properties"], self.is_read_only());
        }
        schema
    }

    pub(crate) fn describe(&self) -> rmcp::model::Tool {
        let spec = &self.spec;
        let description = format!("{}. {}{}", spec.summary, spec.docs, if spec.streams { stream::DOCS } else { "" });
        let changes = !self.is_read_only() || (self.allowed && spec.changes_with.is_some());
        let hints = ToolAnnotations::new().read_only(!changes).destructive(changes);
        let schema = self.input_schema().as_object().cloned().unwrap_or_default();
        rmcp::model::Tool::new(self.name.clone(), description, schema)
            .with_title(spec.summary)
            .with_annotations(hints.idempotent(spec.idempotency != Idempotency::Keyed))
    }
}

fn tool_name(operation: &str) -> String {
    operation.replace(['.', '-'], "_")
}

fn suggestion<'a>(wrong: &str, names: impl Iterator<Item = &'a str>) -> String {
    ops::nearest(wrong, names).map_or_else(
        || "`muster mcp --allow all --list` shows every tool".into(),
        |name| format!("did you mean {name}?"),
    )
}
