//! The OpenAPI 3.1 document of a registry. Its form is fixed (keys in order), so that it can be committed and compared.

use std::collections::BTreeMap;

use base::ErrorCode;
use rpc::{Guard, Idempotency, Registry, Spec};
use serde_json::{Map, Value, json};

use crate::rest::{DEADLINE_HEADER, HEAD_TOO_LARGE, IDEMPOTENCY_HEADER, OF_OPERATIONS, head_too_large, status_of};

/// The document, pretty-printed, with a newline at its end.
pub fn text<C: Send + Sync + 'static>(registry: &Registry<C>, version: &str) -> String {
    format!("{:#}\n", document(registry, version))
}

/// The document.
pub fn document<C: Send + Sync + 'static>(registry: &Registry<C>, version: &str) -> Value {
    let mut paths = probes();
    for spec in registry.specs() {
        paths[spec.route.path][spec.route.method.as_str().to_lowercase()] = operation(spec);
    }
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Muster",
            "version": version,
            "summary": "Operate a muster cluster: nodes, microVMs, topics",
            "description": "Every node accepts every call. Failures are problem documents (RFC 9457) with a stable `code`; \
                            a path that does not exist answers 404, a method that a path does not support 405. Streams are \
                            newline-delimited JSON; if a stream fails, its last line has the single field `error`.",
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": "http://127.0.0.1:7400", "description": "A node on this machine" }],
        "paths": paths,
        // The empty alternative holds until logins are required.
        "security": [{ "token": [] }, { "password": [] }, { "certificate": [] }, {}],
        "components": {
            "schemas": { "Problem": problem_schema() },
            "securitySchemes": {
                "token": { "type": "http", "scheme": "bearer" },
                "password": { "type": "http", "scheme": "basic" },
                "certificate": { "type": "mutualTLS" },
            },
        },
    });
    // The order must not depend on the map that the JSON library is built with.
    document.sort_all_objects();
    document
}

fn operation(spec: &Spec) -> Value {
    let mut out = json!({
        "operationId": spec.name,
        "summary": spec.summary,
        "description": description(spec),
        "tags": [spec.name.split('.').next().unwrap_or_default()],
        "parameters": parameters(spec),
        "responses": responses(spec),
        "x-muster-permission": spec.permission.as_str(),
        "x-muster-guard": guard(spec.guard),
        "x-muster-command": command(spec),
        "x-muster-scope": spec.scope.as_str(),
        "x-muster-idempotency": spec.idempotency.as_str(),
        "x-muster-deadline-ms": { "default": spec.limits.deadline.0, "maximum": spec.limits.deadline_max.0 },
        "x-muster-limits": {
            "concurrent": spec.limits.concurrent,
            "perSecond": spec.limits.per_second,
            "burst": spec.limits.burst,
        },
    });
    if spec.guard == Guard::Public {
        out["security"] = json!([]);
    }
    if spec.route.method.has_body() {
        let body = body_schema(spec);
        let required = body.get("required").and_then(Value::as_array).is_some_and(|list| !list.is_empty());
        out["requestBody"] = json!({ "required": required, "content": { "application/json": { "schema": body } } });
    }
    out
}

/// For which names the caller needs the permission.
fn guard(guard: Guard) -> Value {
    match guard {
        Guard::Everything => "everything".into(),
        Guard::Names(fields) => fields.into(),
        Guard::Handler => "handler".into(),
        Guard::Login => "login".into(),
        Guard::Public => "public".into(),
    }
}

/// How the input is given on the command line. `flags` has those that are not simply named after their fields.
fn command(spec: &Spec) -> Value {
    let flags = spec.fields().map(|(field, _)| (field, crate::cli::flag(spec, field)));
    let flags: BTreeMap<_, _> = flags.filter(|(field, flag)| field.replace('_', "-") != *flag).collect();
    let local: BTreeMap<_, _> =
        spec.local.iter().map(|(field, how)| (field, format!("{how:?}").to_lowercase())).collect();
    json!({
        "words": spec.command_words(), "positional": spec.positional, "trailing": spec.trailing, "stdin": spec.stdin,
        "flags": flags, "local": local,
    })
}

fn description(spec: &Spec) -> String {
    let examples = spec.examples.iter().map(|example| format!("\n- `{}`: {}", example.command, example.says));
    format!("{}\n\nOn the command line:\n{}", spec.docs, examples.collect::<String>())
}

fn parameters(spec: &Spec) -> Vec<Value> {
    let in_path: Vec<&str> = spec.route.parameters().collect();
    let mut out: Vec<Value> = Vec::new();
    for (name, schema) in spec.fields() {
        let place = match (in_path.contains(&name), spec.route.method.has_body()) {
            (true, _) => "path",
            (false, false) => "query",
            (false, true) => continue,
        };
        let mut schema = schema.clone();
        let description = schema.as_object_mut().and_then(|schema| schema.remove("description"));
        out.push(json!({
            "name": name, "in": place, "required": spec.requires(name), "schema": schema,
            "description": description.unwrap_or_default(),
        }));
    }
    out.push(json!({
        "name": DEADLINE_HEADER, "in": "header", "required": false,
        "description": "How long the caller is willing to wait, in milliseconds.",
        "schema": { "type": "integer", "minimum": 1, "maximum": spec.limits.deadline_max.0 },
    }));
    if spec.idempotency == Idempotency::Keyed && !spec.streams {
        out.push(json!({
            "name": IDEMPOTENCY_HEADER, "in": "header", "required": false,
            "description": "Makes retries safe: a retry with the same key, through any node, gets the result of the first \
                            call, unless the operation's description says otherwise.",
            "schema": { "type": "string", "minLength": 1, "maxLength": base::limits::IDEMPOTENCY_KEY_BYTES_MAX },
        }));
    }
    out
}

/// The input's schema without the fields that stand in the path.
fn body_schema(spec: &Spec) -> Value {
    let mut schema = spec.input().clone();
    for name in spec.route.parameters() {
        if let Some(properties) = schema.get_mut("properties").and_then(Value::as_object_mut) {
            properties.remove(name);
        }
        if let Some(required) = schema.get_mut("required").and_then(Value::as_array_mut) {
            required.retain(|field| field != name);
        }
    }
    schema
}

fn responses(spec: &Spec) -> Value {
    let (media, what) = if spec.streams {
        ("application/x-ndjson", "One JSON object per line.")
    } else {
        ("application/json", "The operation succeeded.")
    };
    let mut out = Map::new();
    out.insert("200".into(), json!({ "description": what, "content": { media: { "schema": spec.output() } } }));
    let mut by_status: BTreeMap<u16, Vec<String>> = BTreeMap::new();
    for code in spec.all_errors() {
        by_status.entry(status_of(code)).or_default().push(format!("`{code}`"));
    }
    let has_body = spec.route.method.has_body();
    for refusal in OF_OPERATIONS.iter().filter(|refusal| has_body || !refusal.of_bodies) {
        let says = format!("`{}` ({})", refusal.code, refusal.when);
        by_status.entry(refusal.status.as_u16()).or_default().push(says);
    }
    let stopping = ErrorCode::ShuttingDown;
    if spec.waits_long() && !spec.all_errors().contains(&stopping) {
        by_status.entry(status_of(stopping)).or_default().push(format!("`{stopping}`"));
    }
    for (status, says) in by_status {
        out.insert(status.to_string(), problem(&says.join(", ")));
    }
    for status in HEAD_TOO_LARGE {
        let says = format!("No body: {}", head_too_large());
        out.insert(status.as_u16().to_string(), json!({ "description": says }));
    }
    Value::Object(out)
}

fn problem(description: &str) -> Value {
    let schema = json!({ "$ref": "#/components/schemas/Problem" });
    json!({ "description": description, "content": { "application/problem+json": { "schema": schema } } })
}

/// What a node serves besides operations, by path.
fn probes() -> Value {
    let text =
        |says: &str| json!({ "description": says, "content": { "text/plain": { "schema": { "type": "string" } } } });
    let object = |says: &str| json!({ "description": says, "content": { "application/json": { "schema": { "type": "object" } } } });
    let get = |id: &str, summary: &str, mut responses: Value| {
        responses["503"] = responses.get("503").cloned().unwrap_or_else(|| problem("`busy` (too many connections)"));
        responses["403"] = problem("`permission_denied` (the `Host` header is not one of this API's names)");
        let mut get = json!({ "operationId": id, "summary": summary, "tags": ["probe"], "responses": responses });
        if responses.get("401").is_none() {
            get["security"] = json!([]);
        }
        json!({ "get": get })
    };
    let readiness = json!({ "200": object("It is ready."), "503": object("It is not ready; `reason` says why.") });
    let metrics = json!({ "200": text("Text format 0.0.4."), "401": problem("`unauthenticated`") });
    json!({
        "/healthz": get("healthz", "Check that the process answers", json!({ "200": text("`ok`") })),
        "/readyz": get("readyz", "Check that the node is a working member of the cluster", readiness),
        "/metrics": get("metrics", "Get the node's metrics for Prometheus", metrics.clone()),
        "/metrics/cluster": get("cluster_metrics", "Get the metrics of all nodes for Prometheus", metrics.clone()),
        "/metrics/summary": get("summary_metrics", "Get the main metrics of all nodes for Prometheus", metrics),
        "/openapi.json": get("openapi", "Get this document", json!({ "200": object("OpenAPI 3.1.") })),
    })
}

fn problem_schema() -> Value {
    let codes: Vec<&str> = ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
    json!({
        "type": "object",
        "description": "Why a request failed (RFC 9457).",
        "required": ["type", "title", "status", "detail", "code"],
        "properties": {
            "type": { "type": "string", "description": "`urn:muster:error:` followed by the code." },
            "title": { "type": "string", "description": "The code in words." },
            "status": { "type": "integer", "description": "The HTTP status." },
            "detail": { "type": "string", "description": "What happened, and to what." },
            "code": { "type": "string", "enum": codes, "description": "Stable across releases: let programs match on this." },
            "hint": { "type": "string", "description": "What to do about it." },
            "field": { "type": "string", "description": "The input field that is wrong." },
        },
    })
}
