//! `manifest.export`: the cluster's objects as a manifest.

use std::collections::BTreeMap;

use ports::Ports;
use rpc::{Call, Example, Guard, Method, OpError, Operation, Role};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

use super::KINDS;
use crate::common::latest;
use crate::declaration::{Kind, name_of};

/// Keys that come first, in this order.
const LEADING: [&str; 14] = [
    "cluster",
    "topics",
    "groups",
    "volumes",
    "vms",
    "apps",
    "jobs",
    "users",
    "name",
    "state",
    "image",
    "user",
    "path",
    "partitions",
];

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Only these parts: cluster, topics, volumes, vms, apps, users or acls.
    #[serde(default)]
    only: Vec<String>,
    /// Only names that begin with this. An ACL goes by its user.
    prefix: Option<String>,
    /// Include the values of VMs' variables, files and cloud-init data, which may be secrets. Requires the role operator.
    #[serde(default)]
    with_values: bool,
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Write topics, volumes, VMs, apps, jobs, users and ACLs as a file for `apply`";
    Operation::new("manifest.export", summary, (Method::Get, "/v1/manifest"), run)
        .docs(
            "Has the settings of all that your roles let you see, but no data, passwords or secrets. Muster's own topics \
             and VMs that end with a lease are left out.",
        )
        .examples(&[
            Example { command: "muster export", says: "everything, as YAML" },
            Example { command: "muster export --only topics,vms --prefix shop-", says: "one team's topics and VMs" },
        ])
        .guard(Guard::Handler)
        // It reveals as much as `vm exec` does, so it is audited, and agents need permission.
        .changes_with("with_values")
        .audited(&["with_values", "prefix"])
        .reads_state()
        .words(&["export"])
        .text(text)
}

async fn run(call: Call<Ports>, input: Input) -> Result<BTreeMap<String, Value>, OpError> {
    let (kinds, metadata, mut manifest) = (chosen(&input.only)?, latest(&call).await?, BTreeMap::new());
    for kind in kinds {
        let mut entries = (kind.export)(&call, &metadata);
        entries.retain(|entry| name_of(entry).starts_with(input.prefix.as_deref().unwrap_or_default()));
        if !entries.is_empty() {
            manifest.insert(kind.list.to_owned(), if kind.is_single() { entries.remove(0) } else { entries.into() });
        }
    }
    let programs = manifest.iter_mut().filter(|(list, _)| matches!(list.as_str(), "vms" | "apps" | "jobs"));
    for vm in programs.filter_map(|(_, entries)| entries.as_array_mut()).flatten() {
        match input.with_values {
            true => rpc::require(&call.principal, Role::Operator, name_of(vm))?,
            false => crate::vm::entry::hide_values(vm),
        }
    }
    Ok(manifest)
}

fn chosen(only: &[String]) -> Result<Vec<&'static Kind>, OpError> {
    let words = || only.iter().flat_map(|list| list.split(',')).map(str::trim);
    let names = |kind: &Kind, word: &str| word == kind.list || word == kind.noun;
    if !words().all(|word| KINDS.iter().any(|kind| names(kind, word))) {
        return Err(OpError::field("only", format!("must be some of {}", KINDS.map(|kind| kind.list).join(", "))));
    }
    Ok(KINDS.into_iter().filter(|kind| only.is_empty() || words().any(|word| names(kind, word))).collect())
}

/// Serializes with names first.
struct Readable<'a>(&'a Value);

impl Serialize for Readable<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Object(fields) => {
                let mut fields: Vec<_> = fields.iter().map(|(key, value)| (key, Readable(value))).collect();
                fields.sort_by_key(|(key, _)| LEADING.map(|first| first != *key));
                serializer.collect_map(fields)
            }
            Value::Array(items) => serializer.collect_seq(items.iter().map(Readable)),
            other => other.serialize(serializer),
        }
    }
}

fn text(manifest: BTreeMap<String, Value>) -> String {
    let manifest = Value::from_iter(manifest);
    // JSON is a manifest too.
    let text = serde_saphyr::to_string(&Readable(&manifest)).unwrap_or_else(|_| format!("{manifest:#}"));
    text.strip_suffix('\n').unwrap_or(&text).to_owned()
}
