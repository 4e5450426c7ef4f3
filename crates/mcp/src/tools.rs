//! Which operations are offered, and how they are described.

use std::collections::BTreeSet;

use base::ErrorCode;
use rmcp::model::ToolAnnotations;
use rpc::{Idempotency, OpError, Spec};
use serde_json::{Value, json};

use crate::limits::LISTED_MAX;
use crate::{catalog, stream};

const ALL: &str = "all";

/// A tool for every operation.
pub struct Tools(Vec<Tool>);

#[derive(Clone)]
pub struct Tool {
    /// Such as `vm_create`. The APIs of several models refuse dots.
    pub name: String,
    pub spec: Spec,
    allowed: bool,
    selected: bool,
    listed: bool,
}

/// Which tools an agent gets. Each entry is a tool, a subject such as `vm`, or `all`.
#[derive(Default)]
pub struct Selection<'a> {
    /// These may make changes.
    pub allow: &'a [&'a str],
    /// No others are offered, unless this is empty.
    pub only: &'a [&'a str],
    /// These are listed even if the user has not named them.
    pub everyday: &'a [&'a str],
}

impl Tools {
    /// # Errors
    /// If an entry of the selection matches no tool.
    pub fn new<'a>(specs: impl Iterator<Item = &'a Spec>, selection: &Selection<'_>) -> Result<Tools, OpError> {
        let tool = |spec: &Spec| Tool {
            name: tool_name(spec.name),
            spec: spec.clone(),
            allowed: false,
            selected: false,
            listed: false,
        };
        let mut tools = Tools(specs.map(tool).collect());
        let allow = tools.selectors("--allow", selection.allow)?;
        let only = tools.selectors("--only", selection.only)?;
        let everyday = tools.selectors("the default", selection.everyday)?;
        for tool in &mut tools.0 {
            tool.allowed = tool.is_among(&allow);
            tool.selected = only.is_empty() || tool.is_among(&only);
        }
        let named: Vec<_> = allow.into_iter().filter(|selector| selector != ALL).collect();
        let rank = |tool: &Tool| [&named, &everyday, &only].iter().position(|selectors| tool.is_among(selectors));
        let mut wanted: Vec<_> = tools.0.iter_mut().filter(|tool| tool.is_offered() && rank(tool).is_some()).collect();
        wanted.sort_by_key(|tool| rank(tool));
        for tool in wanted.into_iter().take(LISTED_MAX - catalog::COUNT) {
            tool.listed = true;
        }
        Ok(tools)
    }

    fn selectors(&self, flag: &str, given: &[&str]) -> Result<Vec<String>, OpError> {
        let known = || self.0.iter().flat_map(Tool::selectors);
        let checked = |given: &&str| {
            let selector = tool_name(given.trim().trim_end_matches(".*").trim_end_matches("_*"));
            if known().any(|known| known == selector) {
                return Ok(selector);
            }
            let error = OpError::invalid_argument(format!("{flag} {given:?} matches no tool"));
            Err(error.hint(suggestion(&selector, known())))
        };
        given.iter().map(checked).collect()
    }

    /// The list that a client gets.
    pub(crate) fn listed(&self) -> Vec<rmcp::model::Tool> {
        self.0.iter().filter(|tool| tool.listed).map(Tool::describe).chain(self.catalog()).collect()
    }

    /// That list for people: `name`, `read_only` and `summary` of each tool.
    #[must_use]
    pub fn rows(&self) -> Vec<Value> {
        let catalog = self.catalog().into_iter().map(|tool| {
            let read_only = tool.annotations.and_then(|hints| hints.read_only_hint);
            json!({ "name": tool.name, "read_only": read_only, "summary": tool.title })
        });
        self.0.iter().filter(|tool| tool.listed).map(Tool::row).chain(catalog).collect()
    }

    /// The tools that can be called although they are not listed.
    pub fn unlisted(&self) -> impl Iterator<Item = &Tool> {
        self.offered().filter(|tool| !tool.listed)
    }

    /// The subjects of those tools, in order.
    #[must_use]
    pub fn unlisted_subjects(&self) -> Vec<&str> {
        self.unlisted().map(Tool::subject).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The tools that can be called.
    pub fn offered(&self) -> impl Iterator<Item = &Tool> {
        self.0.iter().filter(|tool| tool.is_offered())
    }

    /// Fails with `not_found` or `permission_denied`.
    pub(crate) fn get(&self, name: &str) -> Result<&Tool, OpError> {
        match self.0.iter().find(|tool| tool.name == name) {
            Some(tool) if tool.is_offered() => Ok(tool),
            Some(tool) if !tool.selected => {
                Err(OpError::new(ErrorCode::PermissionDenied, format!("{name} is not offered"))
                    .hint(format!("the user can add {} to `muster mcp --only`", tool.subject())))
            }
            Some(_) => {
                Err(OpError::new(ErrorCode::PermissionDenied, format!("{name} makes changes, and is not allowed"))
                    .hint(format!("the user can allow it with `muster mcp --allow {name}`")))
            }
            None => {
                let name = rpc::human::shorten(name, 80);
                let hint = suggestion(&name, self.offered().map(|tool| tool.name.as_str()));
                Err(OpError::not_found(format!("there is no tool {name:?}")).hint(hint))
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
        self.selected && (self.allowed || self.is_read_only())
    }

    /// Whether some call of it changes something.
    pub(crate) fn changes(&self) -> bool {
        !self.is_read_only() || (self.allowed && self.spec.changes_with.is_some())
    }

    pub(crate) fn subject(&self) -> &str {
        &self.name[..self.spec.name.find('.').unwrap_or(self.name.len())]
    }

    fn selectors(&self) -> [&str; 3] {
        [&self.name, self.subject(), ALL]
    }

    fn is_among(&self, selectors: &[String]) -> bool {
        selectors.iter().any(|selector| self.selectors().contains(&selector.as_str()))
    }

    /// Its `name`, `read_only` and `summary`.
    #[must_use]
    pub fn row(&self) -> Value {
        json!({ "name": self.name, "read_only": self.is_read_only(), "summary": self.spec.summary })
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
            stream::add_fields(&mut schema["properties"], &self.spec);
        }
        schema
    }

    pub(crate) fn describe(&self) -> rmcp::model::Tool {
        let spec = &self.spec;
        let description = format!("{}. {}{}", spec.summary, spec.docs, if spec.streams { stream::DOCS } else { "" });
        let changes = self.changes();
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
    rpc::nearest(wrong, names).map_or_else(
        || "`muster mcp --allow all --list` shows the tools and subjects".into(),
        |name| format!("did you mean {name}?"),
    )
}
