//! docs/reference/kafka.md

use std::fmt::Write;

use base::Millis;
use base::limits::*;

use super::check;

#[test]
fn requests() {
    let mut table = String::from("| request | key | versions | needs |\n|---|---|---|---|\n");
    for served in kafka::served_requests() {
        let kafka::ServedRequest { name, api_key, min_version, max_version, needs } = served;
        let needs: Vec<String> = needs.iter().map(|(resource, operation)| format!("{resource}: {operation}")).collect();
        let versions = if min_version == max_version {
            min_version.to_string()
        } else {
            format!("{min_version} to {max_version}")
        };
        writeln!(table, "| {name} | {api_key} | {versions} | {} |", needs.join(", ")).expect("a string takes it");
    }
    check("kafka", "requests", &table);
}

#[test]
fn effective_topic_settings() {
    const MIB: i64 = 1 << 20;
    let mut table = String::from("| setting | default | |\n|---|---|---|\n");
    for (setting, effect) in stream::topic::effective_settings() {
        let default = setting.default;
        let default = match default.parse() {
            Ok(i64::MAX) => "no bound".to_owned(),
            Ok(ms) if setting.key.ends_with(".ms") => {
                let time = rpc::human::duration(ms.unsigned_abs());
                format!("`{default}` ({})", time.trim_end_matches("0h").trim_end_matches("0m"))
            }
            Ok(bytes @ 1..) if bytes % MIB == 0 => format!("`{default}` ({} MiB)", bytes / MIB),
            _ => format!("`{default}`"),
        };
        writeln!(table, "| `{}` | {default} | {} |", setting.key, effect.says).expect("a string takes it");
    }
    check("kafka", "effective topic settings", &table);
}

#[test]
fn topic_settings() {
    let mut table = String::from("| setting | accepted values |\n|---|---|\n");
    for setting in stream::topic::settings() {
        writeln!(table, "| `{}` | {} |", setting.key, setting.accepted()).expect("a string takes it");
    }
    check("kafka", "topic settings", &table);
}

#[test]
fn cluster_settings() {
    let mut table = String::from("| setting | default | |\n|---|---|---|\n");
    for setting in metadata::cluster_settings::all() {
        let says = match stream::topic::key_of_default(setting.key) {
            Some(key) => format!("The default of a topic's `{key}`."),
            None => format!("{} Accepts {}.", setting.says, setting.accepted()),
        };
        writeln!(table, "| `{}` | `{}` | {says} |", setting.key, setting.default).expect("a string takes it");
    }
    check("kafka", "cluster settings", &table);
}

#[test]
fn limits() {
    let mib = |bytes: usize| format!("{} MiB", bytes >> 20);
    let seconds = |time: Millis| format!("{} s", time.0 / 1_000);
    let rows = [
        ("connections to one node", KAFKA_CONNECTIONS_MAX.to_string()),
        ("connections from one host", (KAFKA_CONNECTIONS_MAX / 4 * 3).to_string()),
        ("memory of a node for requests", mib(KAFKA_REQUESTS_BYTES_MAX)),
        ("memory of a node for unread responses", mib(KAFKA_RESPONSES_BYTES_MAX)),
        ("memory of a node for fetch sessions", mib(FETCH_SESSIONS_BYTES_MAX)),
        ("fetch sessions of one connection", FETCH_SESSIONS_MAX.to_string()),
        ("time that a fetch waits for records", seconds(FETCH_WAIT_MAX)),
        ("users and client ids with quotas of their own", QUOTAS_MAX.to_string()),
        ("topics, partitions and other elements in one request", KAFKA_REQUEST_ELEMENTS_MAX.to_string()),
        ("bytes of one connection's requests in progress; more wait in the socket", mib(KAFKA_CONNECTION_BYTES_MAX)),
        ("requests of one connection in progress at once; more wait in the socket", KAFKA_PIPELINE_MAX.to_string()),
        ("refused records that one produce response names", kafka::limits::RECORD_ERRORS_MAX.to_string()),
        ("bytes of one request", mib(KAFKA_FRAME_BYTES_MAX)),
        ("bytes of one record batch, as compressed by the producer", RECORD_BATCH_BYTES_MAX.to_string()),
        ("the same, if the topic raises `max.message.bytes`", mib(LARGE_BATCH_BYTES_MAX)),
        (
            "bytes of one partition being replicated; beyond that producers are asked to retry",
            mib(PARTITION_INFLIGHT_BYTES_MAX),
        ),
        ("bytes of records in one fetch response, however many it waits for", mib(FETCH_BYTES_MAX)),
        ("time after which an idle connection is closed", seconds(KAFKA_IDLE_TIMEOUT)),
        ("partitions of one topic", TOPIC_PARTITIONS_MAX.to_string()),
        ("characters of a topic name", TOPIC_NAME_BYTES_MAX.to_string()),
        ("how far a record's timestamp may be ahead of the broker's clock", seconds(RECORD_TIMESTAMP_AHEAD_MAX)),
        ("idempotent producers that one partition remembers", PARTITION_PRODUCERS_MAX.to_string()),
        ("members of one consumer group", GROUP_MEMBERS_MAX.to_string()),
        ("consumer group members waiting for others on one node", GROUP_WAITS_MAX.to_string()),
        ("bytes of the metadata of a committed offset", OFFSET_METADATA_BYTES_MAX.to_string()),
        ("uncompressed bytes of a batch searched for a timestamp", mib(TIME_LOOKUP_BYTES_MAX as usize)),
        ("uncompressed bytes of a produced batch whose records are checked", mib(RECORDS_CHECKED_BYTES_MAX as usize)),
    ];
    let mut table = String::from("| limit | value |\n|---|---|\n");
    for (limit, value) in rows {
        writeln!(table, "| {limit} | {value} |").expect("a string takes it");
    }
    check("kafka", "limits", &table);
}
