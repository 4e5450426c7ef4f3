//! `backup.status`: the schedule, what runs, and how the last backup ended.

use metadata::Metadata;
use rpc::{Call, Example, Human, Method, OpError, Operation, Role, Scope, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Ports;
use crate::common::{READ_ERRORS, age_ms, latest, node_name};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Also show the endpoint, region and key id of the schedule's store. It needs the role admin.
    #[serde(default)]
    with_access: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Status {
    schedule: Option<Schedule>,
    running: Option<Running>,
    /// The last backup that this cluster completed, in whichever store.
    last_backup: Option<Last>,
    /// Null once a later backup has succeeded.
    last_failure: Option<Failure>,
}

#[derive(Serialize, JsonSchema)]
struct Schedule {
    store: String,
    /// The node that makes the backups; null if any can.
    node: Option<String>,
    encrypted: bool,
    every_ms: u64,
    keep: u32,
    keep_for_ms: Option<u64>,
    without_volumes: bool,
    /// Until the next backup; 0 if it is due.
    next_in_ms: u64,
    unencrypted_secrets: bool,
    /// Null without `with_access`.
    access: Option<Access>,
}

/// How a store in S3 is reached, without the secrets.
#[derive(Serialize, JsonSchema)]
struct Access {
    endpoint: Option<String>,
    region: Option<String>,
    access_key_id: Option<String>,
    virtual_host: bool,
    has_session_token: bool,
}

#[derive(Serialize, JsonSchema)]
struct Running {
    /// `backup`, `scheduled backup`, `restore` or `deletion of a backup`.
    kind: &'static str,
    node: String,
    age_ms: u64,
}

#[derive(Serialize, JsonSchema)]
struct Last {
    name: String,
    /// Records that it lacks, and earlier backups that it found damaged.
    flaws: Option<String>,
    age_ms: u64,
}

#[derive(Serialize, JsonSchema)]
struct Failure {
    reason: String,
    age_ms: u64,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("backup.status", "Show the schedule and the last backup", (Method::Get, "/v1/backups/status"), run)
        .docs("It does not look into the store; `muster backup list` does.")
        .examples(&[Example { command: "muster backup status", says: "whether backups are being made" }])
        .scope(Scope::Leader)
        .errors(READ_ERRORS)
        .human(Human::Text(text))
}

async fn run(call: Call<Ports>, input: Input) -> Result<Status, OpError> {
    let metadata = latest(&call).await?;
    let mut status = view(&call, &metadata);
    if input.with_access {
        rpc::require(&call.principal, Role::Admin, "")?;
        if let Some((shown, schedule)) = status.schedule.as_mut().zip(metadata.backups.schedule.as_ref()) {
            let access = super::store::access_of(&call, schedule)?;
            shown.access = Some(Access {
                endpoint: access.endpoint,
                region: access.region,
                access_key_id: access.access_key_id,
                virtual_host: access.virtual_host,
                has_session_token: access.session_token.is_some(),
            });
        }
    }
    Ok(status)
}

pub(super) fn view(call: &Call<Ports>, metadata: &Metadata) -> Status {
    let backups = &metadata.backups;
    Status {
        schedule: backups.schedule.as_ref().map(|schedule| Schedule {
            store: schedule.store.clone(),
            node: schedule.node.map(|node| node_name(metadata, node)),
            encrypted: schedule.encrypted,
            every_ms: schedule.every.0,
            keep: schedule.keep,
            keep_for_ms: schedule.keep_for.map(|age| age.0),
            without_volumes: schedule.without_volumes,
            unencrypted_secrets: schedule.unencrypted_secrets,
            access: None,
            next_in_ms: u64::try_from(schedule.due.0.saturating_sub(call.clock.now().wall.0)).unwrap_or(0),
        }),
        running: backups.job.as_ref().map(|job| Running {
            kind: job.kind.as_str(),
            node: node_name(metadata, job.node),
            age_ms: age_ms(call, job.began),
        }),
        last_backup: backups.succeeded.clone().map(|(name, at)| Last {
            name,
            flaws: backups.flaws.clone(),
            age_ms: age_ms(call, at),
        }),
        last_failure: backups.failed.clone().map(|(reason, at)| Failure { reason, age_ms: age_ms(call, at) }),
    }
}

pub(super) fn text(status: &Value) -> String {
    let span = |ms: &Value| human::duration(ms.as_u64().unwrap_or(0));
    let part = |field: &str| Some(&status[field]).filter(|part| !part.is_null());
    let mut lines = Vec::new();
    if let Some(it) = part("schedule") {
        let node = it["node"].as_str().map(|node| format!(" on {node}")).unwrap_or_default();
        let encrypted = if it["encrypted"] == true { "encrypted" } else { "not encrypted" };
        let young = it["keep_for_ms"].as_u64().map(|ms| format!(", and all of the last {}", human::duration(ms)));
        let next = if it["next_in_ms"] == 0 { "now".to_owned() } else { format!("in {}", span(&it["next_in_ms"])) };
        lines.push(("store", format!("{}{node}, {encrypted}", human::text(&it["store"]))));
        for (title, field) in [("endpoint", "endpoint"), ("region", "region"), ("key id", "access_key_id")] {
            if let Some(value) = it["access"][field].as_str() {
                lines.push((title, human::one_line(value)));
            }
        }
        lines.push(("schedule", format!("every {}, next {next}", span(&it["every_ms"]))));
        lines.push(("keeps", format!("the newest {}{}", it["keep"], young.unwrap_or_default())));
    } else {
        lines.push(("schedule", "none; set one with `muster backup schedule`".to_owned()));
    }
    lines.extend(part("running").map(|it| {
        (
            "running",
            format!("a {} on {}, for {}", human::text(&it["kind"]), human::text(&it["node"]), span(&it["age_ms"])),
        )
    }));
    let ago = |it: &Value, field: &str| format!("{} ago: {}", span(&it["age_ms"]), human::text(&it[field]));
    lines.push(("last backup", part("last_backup").map_or("none".to_owned(), |it| ago(it, "name"))));
    lines.extend(status["last_backup"]["flaws"].as_str().map(|flaws| ("but", human::one_line(flaws))));
    lines.extend(part("last_failure").map(|it| ("failed", ago(it, "reason"))));
    lines.iter().map(|(title, text)| format!("{title:<13}{text}")).collect::<Vec<_>>().join("\n")
}
