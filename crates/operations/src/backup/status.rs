//! `backup.status`: the schedule, what runs, and how the last backup ended.

use itertools::Itertools;
use metadata::Metadata;
use ports::{Ports, node_name};
use rpc::{Call, Example, Method, OpError, Operation, Role, human};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{age_ms, latest};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// Also show the endpoint, region and key id of the schedule's store. It needs the role admin.
    #[serde(default)]
    with_access: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(super) struct Status {
    schedule: Option<Schedule>,
    running: Option<Running>,
    /// The last backup that this cluster completed, in whichever store.
    last_backup: Option<Last>,
    /// Null once a later backup has succeeded.
    last_failure: Option<Failure>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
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
#[derive(Serialize, Deserialize, JsonSchema)]
struct Access {
    endpoint: Option<String>,
    region: Option<String>,
    access_key_id: Option<String>,
    virtual_host: bool,
    has_session_token: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Running {
    /// `backup`, `scheduled backup`, `restore` or `deletion of a backup`.
    kind: String,
    node: String,
    age_ms: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Last {
    name: String,
    /// Records that it lacks, and earlier backups that it found damaged.
    flaws: Option<String>,
    age_ms: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Failure {
    reason: String,
    age_ms: u64,
}

pub(super) fn operation() -> Operation<Ports> {
    Operation::new("backup.status", "Show the schedule and the last backup", (Method::Get, "/v1/backups/status"), run)
        .docs("It does not look into the store; `muster backup list` does.")
        .examples(&[Example { command: "muster backup status", says: "whether backups are being made" }])
        .reads_state()
        .text(text)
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
            kind: job.kind.as_str().into(),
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

pub(super) fn text(status: Status) -> String {
    let mut lines = match &status.schedule {
        Some(schedule) => schedule_lines(schedule),
        None => vec![("schedule", "none; set one with `muster backup schedule`".to_owned())],
    };
    if let Some(job) = &status.running {
        lines.push(("running", format!("a {} on {}, for {}", job.kind, job.node, human::duration(job.age_ms))));
    }
    match status.last_backup {
        Some(last) => {
            lines.push(("last backup", format!("{} ago: {}", human::duration(last.age_ms), last.name)));
            if let Some(flaws) = last.flaws {
                lines.push(("but", flaws));
            }
        }
        None => lines.push(("last backup", "none".to_owned())),
    }
    if let Some(failure) = &status.last_failure {
        lines.push(("failed", format!("{} ago: {}", human::duration(failure.age_ms), failure.reason)));
    }
    lines.iter().map(|(title, text)| format!("{title:<13}{}", human::one_line(text))).join("\n")
}

/// The titles and texts of the lines that describe a schedule.
fn schedule_lines(schedule: &Schedule) -> Vec<(&'static str, String)> {
    let node = schedule.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let encrypted = if schedule.encrypted { "encrypted" } else { "not encrypted" };
    let mut lines = vec![("store", format!("{}{node}, {encrypted}", schedule.store))];
    if let Some(access) = &schedule.access {
        for (title, value) in
            [("endpoint", &access.endpoint), ("region", &access.region), ("key id", &access.access_key_id)]
        {
            if let Some(value) = value {
                lines.push((title, value.clone()));
            }
        }
    }
    let next = match schedule.next_in_ms {
        0 => "now".to_owned(),
        ms => format!("in {}", human::duration(ms)),
    };
    lines.push(("schedule", format!("every {}, next {next}", human::duration(schedule.every_ms))));
    let recent = schedule.keep_for_ms.map(|ms| format!(", and all of the last {}", human::duration(ms)));
    lines.push(("keeps", format!("the newest {}{}", schedule.keep, recent.unwrap_or_default())));
    lines
}
