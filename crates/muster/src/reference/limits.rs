//! docs/reference/limits.md

use std::fmt::Write as _;

use base::Millis;
use rpc::human;

/// The value of a limit as people write it.
trait Value {
    fn text(self, name: &str) -> String;
}

impl Value for Millis {
    fn text(self, _: &str) -> String {
        let units = [(24 * 3_600_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s"), (1, "ms")];
        let fits = units.into_iter().find(|(unit, _)| self.0 >= *unit && self.0.is_multiple_of(*unit));
        fits.map_or_else(|| "0".to_owned(), |(unit, name)| format!("{} {name}", self.0 / unit))
    }
}

impl Value for std::time::Duration {
    fn text(self, name: &str) -> String {
        Millis(self.as_millis() as u64).text(name)
    }
}

macro_rules! numbers {
    ($($number:ty)*) => {$(
        impl Value for $number {
            fn text(self, name: &str) -> String {
                number(u64::try_from(self).expect("limits are not negative"), name)
            }
        }
    )*};
}

numbers!(u32 u64 usize);

fn number(value: u64, name: &str) -> String {
    if name.contains("_BYTES") {
        human::limit(value)
    } else if name.contains("_MIB") {
        format!("{} MiB", human::grouped(value))
    } else {
        human::grouped(value)
    }
}

/// The doc comment of a constant in a crate's `limits.rs`.
fn description(krate: &str, name: &str) -> String {
    let path = format!("{}/../{}/src/limits.rs", env!("CARGO_MANIFEST_DIR"), krate.replace('_', "-"));
    let source = std::fs::read_to_string(path).expect("the crate has limits");
    let (before, _) = source.split_once(&format!("\npub const {name}: ")).unwrap_or_else(|| panic!("no {name}"));
    let mut lines: Vec<_> = before.lines().rev().map_while(|line| line.strip_prefix("/// ")).collect();
    lines.reverse();
    assert!(!lines.is_empty(), "{name} has no description");
    lines.join(" ").trim_end_matches('.').to_owned()
}

macro_rules! section {
    ($text:ident, $heading:literal, $($krate:ident: $($name:ident)*),*) => {
        writeln!($text, "\n## {}\n\n| limit | value |\n|---|---|", $heading).expect("memory");
        $($(
            let (name, value) = (stringify!($name), $krate::limits::$name);
            writeln!($text, "| {} | {} |", description(stringify!($krate), name), value.text(name)).expect("memory");
        )*)*
    };
}

#[test]
fn limits_that_users_can_meet() {
    let mut text = String::new();
    section!(text, "Cluster", base: NODES_MAX, engine: META_VOTERS_MAX, base: CHECKPOINT_BYTES_MAX, metadata:
        JOIN_TOKENS_MAX, operations: JOIN_TOKEN_TTL_DEFAULT, metadata: OUTBOX_EVENTS_MAX);
    section!(text, "Topics and Kafka clients", base: TOPIC_NAME_BYTES_MAX TOPIC_PARTITIONS_MAX RECORD_BATCH_BYTES_MAX
        LARGE_BATCH_BYTES_MAX PARTITION_INFLIGHT_BYTES_MAX PARTITION_PRODUCERS_MAX RECORD_TIMESTAMP_AHEAD_MAX
        FETCH_BYTES_MAX KAFKA_FRAME_BYTES_MAX KAFKA_REQUEST_ELEMENTS_MAX KAFKA_CONNECTIONS_MAX KAFKA_PIPELINE_MAX
        KAFKA_IDLE_TIMEOUT, kafka: KAFKA_WRITE_TIMEOUT KAFKA_LOGIN_TIMEOUT KAFKA_PENDING_LOGINS_MAX
        KAFKA_LOGIN_BYTES_MAX);
    section!(text, "Keys, leases and locks", metadata: KV_KEY_BYTES_MAX, base: KV_VALUE_BYTES_MAX, metadata:
        KV_BYTES_MAX KV_KEYS_AT_ONCE_MAX, operations: KV_LIST_MAX, metadata: KV_HISTORY_CHANGES_MAX, base:
        KV_HISTORY_BYTES_MAX, metadata: LEASES_MAX LEASE_TTL_MIN LEASE_TTL_MAX);
    section!(text, "Schema registry", schemas: SCHEMA_BYTES_MAX, metadata: SCHEMA_REGISTRY_BYTES_MAX, schemas:
        SUBJECT_NAME_BYTES_MAX SUBJECT_VERSIONS_MAX SCHEMA_REFERENCES_MAX SCHEMA_CHECK_BYTES_MAX SCHEMA_CHECK_TIME_MAX
        SCHEMA_CHECK_MEMORY_BYTES_MAX SCHEMA_CHECKS_MAX SCHEMA_LIST_BYTES_MAX, frontends: SERVICE_BODIES_BYTES_MAX);
    section!(text, "Queries", query_protocol: QUERY_BYTES_MAX QUERY_NESTING_MAX QUERY_CHAIN_MAX
        QUERY_TIME_DEFAULT QUERY_TIME_MAX
        QUERY_MEMORY_BYTES_DEFAULT QUERIES_RUNNING_MAX QUERY_WAIT_MAX SHORT_QUERIES_RUNNING_MAX SHORT_QUERY_TIME_MAX
        QUERY_ROW_BYTES_MAX QUERY_FIELDS_MAX RANKED_HITS_MAX
        POSTGRES_CONNECTIONS_MAX POSTGRES_STATEMENTS_MAX PART_BUILD_TIME_MAX PARTS_BUILT_FREE_BYTES_MIN
        PARTS_KEPT_FREE_BYTES_MIN RANKED_UNINDEXED_MAX QUERY_STALL_MAX);
    section!(text, "Virtual machines", base: VMS_MAX VM_NAME_BYTES_MAX VM_MEMORY_MIB_MIN VM_CPUS_MAX, compute:
        VM_RESTARTS_MAX, base: CONSOLE_LINE_BYTES_MAX, guest_protocol: COMMANDS_MAX COLLECTED_BYTES_MAX, guestnet:
        OUTBOUND_CONNECTIONS_MAX INBOUND_CONNECTIONS_MAX CLUSTER_CONNECTIONS_MAX DATAGRAM_SOCKETS_MAX);
    section!(text, "Apps", compute: APPS_MAX APP_NAME_BYTES_MAX APP_REPLICAS_MAX APP_REVISIONS_KEPT APP_CONSOLES_KEPT
        APP_MAINTENANCE_PAGE_BYTES_MAX);
    section!(text, "Projects", compose: COMPOSE_FILES_MAX COMPOSE_NESTING_MAX COMPOSE_VALUES_MAX, images: FOLDER_BYTES_MAX
        FOLDER_FILES_MAX, compute: VM_FOLDERS_MAX);
    section!(text, "Jobs", compute: JOBS_MAX JOB_NAME_BYTES_MAX JOB_OPEN_RUNS_MAX JOB_RUNS_KEPT JOB_ATTEMPTS_KEPT
        JOB_LOSSES_MAX JOB_RETRY_PAUSE_MAX JOB_TICK_MISSED_AFTER, operations: RUN_ENV_BYTES_MAX);
    section!(text, "Share groups", coordinator: SHARE_MEMBERS_MAX SHARE_TOPICS_MAX SHARE_PARTITIONS_MAX
        SHARE_GROUPS_BYTES_MAX, metadata: GROUPS_WITH_SETTINGS_MAX);
    section!(text, "HTTP entrance", entrance: ENTRANCE_CONNECTIONS_MAX ENTRANCE_HEAD_BYTES_MAX ENTRANCE_BODY_BYTES_MAX
        ENTRANCE_BUFFERED_BYTES_MAX ENTRANCE_CLIENT_TIMEOUT ENTRANCE_UPLOAD_TIMEOUT ENTRANCE_SILENCE_MAX ENTRANCE_IDLE_MAX
        ENTRANCE_PATIENCE ENTRANCE_REQUESTS_MAX ENTRANCE_UPLOADS_MAX ENTRANCE_STREAMS_MAX);
    section!(text, "Images", images: IMAGE_BYTES_MAX TREE_BYTES_MAX LAYERS_MAX DOCUMENT_BYTES_MAX DISK_BYTES_MAX
        REGISTRY_RETRY_MAX REGISTRY_CONTACT_MAX);
    section!(text, "Access", auth: USERS_MAX NAME_BYTES_MAX GRANTS_MAX PASSWORD_BYTES_MIN ACLS_MAX API_TOKENS_MAX
        USER_LOGINS_MAX USER_CERTIFICATES_MAX LOGIN_LIFETIME GUESSES_FREE GUESS_INTERVAL AUDIT_WAITING_BYTES_MAX, tls:
        TLS_HANDSHAKE_TIMEOUT CERTIFICATE_LIFETIME_MAX, sso: SSO_TOKEN_BYTES_MAX SSO_KEYS_AGE_MAX);
    section!(text, "Secrets, webhooks and links", metadata: SECRETS_MAX SECRET_BYTES_MAX VM_SECRETS_MAX WEBHOOKS_MAX LINKS_MAX);
    section!(text, "Alerts and manifests", alerts: ALERT_DELAY, ports: DISK_ALERT_PERCENT DISK_ALERT_CLEARED_PERCENT,
        operations: MANIFEST_ENTRIES_MAX, textfiles: MANIFEST_EXPANDED_BYTES_MAX MANIFEST_DEPTH_MAX);
    section!(text, "Backups", metadata: BACKUP_EVERY_MIN BACKUP_RETRY, backup: PASSPHRASE_BYTES_MIN STORE_RETRY_MAX
        STORE_CONTACT_MAX STORE_RETRY_AFTER_MAX STORE_CHUNK_BYTES_MAX STORE_BACKUP_FILE_BYTES_MAX
        STORE_REQUEST_TIMEOUT STORE_LOCK_LIFETIME);
    section!(text, "Erlang clusters", metadata: ATTACHMENTS_MAX, beam: NODES_MAX INPUT_BYTES_MAX TERM_DEPTH_MAX
        COPIED_BYTES_MAX RESULT_CHARS_MAX TOP_MAX TREE_ENTRIES_MAX TRACE_DURATION_MAX TRACE_EVENTS_MAX TRACES_MAX);
    section!(text, "Finding faults", operations: PROCESSES_MAX PROCESS_WINDOW_MAX, ports: CLOCK_SKEW_WARNING
        CLOCK_SKEW_ERROR, operations: PEER_ROUND_TRIP_WARNING DISK_SYNC_WARNING DOCTOR_DISK_TIMEOUT RECENT_LOG_BYTES_MAX
        BUNDLE_EVENTS_MAX);
    section!(text, "API and command line", base: REQUEST_DEADLINE_DEFAULT REQUEST_DEADLINE_MAX, frontends:
        API_BODY_BYTES_MAX API_HEAD_BYTES_MAX API_HEADER_TIMEOUT API_BODY_TIMEOUT, base: API_CONNECTIONS_MAX
        API_WAITS_MAX IDEMPOTENCY_KEY_BYTES_MAX IDEMPOTENCY_KEPT, metadata: ONCE_MAX, frontends:
        API_ANONYMOUS_BODY_BYTES_MAX API_RECORDS_BODY_BYTES_MAX API_JSON_VALUES_MAX ANSWER_BYTES_MAX, textfiles:
        TEXT_FILE_BYTES_MAX, frontends: RECOVERY_REPORT_BYTES_MAX);
    super::check("limits", "limits", &text);
}
