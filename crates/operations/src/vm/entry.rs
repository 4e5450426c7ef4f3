//! A VM's settings as an entry of a manifest, with the fields of `vm.create`.

use compute::{GuestFile, VmOptions, VmSpec};
use metadata::Metadata;
use ports::node_name;
use serde_json::{Value, json};

use super::program::variable_name;
use super::settings::default_options;
use super::settings_view::SettingsView;
use crate::declaration::{HIDDEN, concise, exact_size, exact_time, items};

/// The fields whose values may be secrets.
pub(crate) const SENSITIVE: [&str; 3] = ["env", "files", "cloud_init"];

/// All settings that are not the default, exactly and with their values.
pub(crate) fn describe(metadata: &Metadata, spec: &VmSpec) -> Value {
    let options = *spec.options.clone().unwrap_or_else(default_options);
    let mut entry = json!(SettingsView::new(options.clone()));
    let VmOptions { program, disks, policy, limits, cloud_init, .. } = options;
    let health = program.health.as_ref();
    // In place of what the view rounds, hides or adds.
    let exact = [
        ("image", json!(spec.image)),
        ("cpus", json!(spec.cpus)),
        ("memory_mib", json!(spec.memory_mib)),
        ("node", json!(spec.node.map(|node| node_name(metadata, node)))),
        ("entrypoint", json!(program.entrypoint.map(|words| words.concat()))),
        ("env", json!(program.env)),
        ("files", program.files.iter().map(file).collect()),
        ("cloud_init", json!(cloud_init)),
        ("stop_grace", json!(program.stop_grace_ms.map(exact_time))),
        ("health_cmd", json!(health.map(|it| &it.command))),
        ("health_interval", json!(health.map(|it| exact_time(it.interval_ms)))),
        ("health_timeout", json!(health.map(|it| exact_time(it.timeout_ms)))),
        ("health_retries", json!(health.map(|it| it.retries))),
        ("health_start_period", json!(health.map(|it| exact_time(it.start_period_ms)))),
        ("restart", json!((policy.restart != Default::default()).then_some(&entry["restart"]))),
        ("failover", json!((!policy.failover).then_some("no"))),
        ("root_size", json!(disks.root_bytes.map(exact_size))),
        ("io_rate", json!(limits.io_bytes_per_second.map(exact_size))),
    ];
    let derived = ["image_digest", "command_line", "health_check", "owner"].map(|field| (field, Value::Null));
    for (field, value) in exact.into_iter().chain(derived) {
        entry[field] = value;
    }
    concise(entry)
}

fn file(file: &GuestFile) -> Value {
    let (content, encoding) = match records::plain_text(&file.content) {
        Some(text) => (text.to_owned(), None),
        None => (data_encoding::BASE64.encode(&file.content), Some("base64")),
    };
    concise(json!({ "path": file.path, "mode": format!("{:o}", file.mode), "content": content, "encoding": encoding }))
}

/// What identifies an item of `env` or `files`.
pub(crate) fn key_of(item: &Value) -> &str {
    item.as_str().map(variable_name).or(item["path"].as_str()).unwrap_or_default()
}

/// An item of `env` or `files` without its value.
pub(crate) fn hidden(item: &Value) -> Value {
    match item {
        Value::String(_) => format!("{}={HIDDEN}", key_of(item)).into(),
        _ => json!({ "path": item["path"], "mode": item["mode"], "content": HIDDEN }),
    }
}

pub(crate) fn hide_values(entry: &mut Value) {
    for field in SENSITIVE {
        match entry.get_mut(field) {
            Some(Value::Array(all)) => all.iter_mut().for_each(|item| *item = hidden(item)),
            Some(text) => *text = HIDDEN.into(),
            None => {}
        }
    }
}

/// Variables and files by their keys, so that their order makes no difference.
pub(crate) fn comparable(mut entry: Value) -> Value {
    for field in ["env", "files"] {
        entry[field] = items(&entry[field]).map(|item| (key_of(item), item.clone())).collect();
    }
    entry
}
