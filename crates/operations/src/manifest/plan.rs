//! `manifest.plan`: how a manifest differs from the cluster.

use std::sync::LazyLock;

use metadata::Metadata;
use ports::Ports;
use rpc::{Call, Example, Guard, Limits, Local, Method, OpError, Operation, Permission, Scope, WRITE_ERRORS, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use textfiles::yaml::{self, Node, at_line};

use super::{KINDS, typing};
use crate::common::latest;
use crate::declaration::change::{self, Change};
use crate::declaration::{Kind, Planner};
use crate::limits::MANIFEST_ENTRIES_MAX;

static SCHEMA: LazyLock<Value> = LazyLock::new(|| {
    let list = |kind: &Kind| {
        let mut entry = (kind.schema)();
        if kind.is_single() {
            return (kind.list, entry);
        }
        if entry["properties"]["state"].is_null() {
            entry["properties"]["state"] = json!({ "enum": ["present", "absent"] });
        }
        (kind.list, json!({ "type": "array", "items": entry, "maxItems": MANIFEST_ENTRIES_MAX }))
    };
    json!({ "type": "object", "properties": Value::from_iter(KINDS.map(list)) })
});

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The manifest, in YAML or JSON. On the command line `-` reads it from standard input.
    file: String,
    /// Also return the calls that make the changes. They repeat values of the file that are otherwise hidden.
    #[serde(default)]
    steps: bool,
    /// Plan as if these images had just been imported, as the command line does before it builds them.
    #[serde(default)]
    #[schemars(length(max = 1_000), inner(length(min = 1, max = 255)))]
    new_images: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Output {
    /// In the order in which they are made.
    pub changes: Vec<Change>,
    /// How many entries match the cluster already.
    unchanged: usize,
    /// Differences that are left as they are, each with the reason.
    notes: Vec<String>,
    /// The apps that should exist, changed or not.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apps: Vec<String>,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("manifest.plan", "Show what applying a file would change", (Method::Post, "/v1/manifest/plan"), run)
        .docs(
            "Checks the whole file against the cluster and your roles, and changes nothing. The file declares topics, \
             volumes, VMs, apps, jobs, users and ACLs; `muster export` writes one.",
        )
        .examples(&[Example { command: "muster diff -f shop.yaml", says: "what `muster apply` would do" }])
        .permission(Permission::Operate)
        .guard(Guard::Handler)
        .scope(Scope::Leader)
        .limits(Limits { concurrent: 4, per_second: 10, burst: 100, ..Limits::default() })
        .errors(WRITE_ERRORS)
        .words(&["diff"])
        .short(&[("file", 'f')])
        .local(&[("file", Local::Text)])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<Output, OpError> {
    let (file, manifest) = read(&input.file)?;
    let state = Metadata::clone(&*latest(&call).await?);
    let volume_node = crate::volume::declared::default_node(&call, &state, &manifest).await;
    let mut planner = Planner {
        call: &call,
        manifest: &manifest,
        state,
        volume_node,
        acls: Default::default(),
        held_defaults: Default::default(),
    };
    input.new_images.iter().try_for_each(|name| crate::vm::declared::expect_image(&mut planner, name))?;
    let (unchanged, mut changes): (Vec<_>, Vec<_>) =
        planner.plan(&file)?.into_iter().partition(|it| it.steps.is_empty());
    if !input.steps {
        changes.iter_mut().for_each(|change| change.steps.clear());
    }
    let notes = unchanged.iter().filter_map(|it| Some(format!("{} {}: {}", it.kind, it.name, it.note.as_ref()?)));
    let apps = crate::declaration::items(&manifest["apps"])
        .filter(|app| app["state"] != "absent")
        .filter_map(|app| app["name"].as_str())
        .map(String::from)
        .collect();
    Ok(Output { changes, apps, unchanged: unchanged.len(), notes: notes.collect() })
}

/// The file's tree for line numbers, and its checked value.
pub(super) fn read(text: &str) -> Result<(Node, Value), OpError> {
    let file = yaml::read(text)?;
    let mut manifest = typing::value(&file, &SCHEMA, "")?;
    rpc::validate(&SCHEMA, &mut manifest).map_err(|error| {
        let line = file.line_of(error.field.as_deref().unwrap_or_default());
        OpError { hint: error.hint, ..at_line(line, error.message) }
    })?;
    Ok((file, manifest))
}

fn text(output: Output) -> String {
    let notes: String = output.notes.iter().map(|note| format!("note: {}\n", human::one_line(note))).collect();
    notes + &changes_text(&output)
}

fn changes_text(output: &Output) -> String {
    if output.changes.is_empty() {
        return "nothing to change: the cluster matches the file".into();
    }
    let changes: String = output.changes.iter().map(change::text).collect();
    let [create, update, delete] = ["create", "update", "delete"]
        .map(|action| output.changes.iter().filter(|change| change.action == action).count());
    format!("{changes}\n{create} to create, {update} to update, {delete} to delete, {} unchanged", output.unchanged)
}
