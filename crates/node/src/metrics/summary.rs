//! What `/metrics/summary` keeps of each node's metrics.

/// The beginnings of the names of its families.
pub(super) const FAMILIES: &[&str] = &[
    "muster_alert_",
    "muster_backup_",
    "muster_build_info",
    "muster_certificate_",
    "muster_cluster_",
    "muster_consumer_group_",
    "muster_core_answered",
    "muster_data_dir_",
    "muster_disk_full",
    "muster_disk_written_bytes_total",
    "muster_group_term",
    "muster_journal_sync_seconds",
    "muster_kafka_connections",
    "muster_kafka_received_bytes_total",
    "muster_kafka_request_seconds",
    "muster_kafka_sent_bytes_total",
    "muster_node_up",
    "muster_operations_total",
    "muster_peer_connected",
    "muster_peer_rtt_seconds",
    "muster_peer_silence_seconds",
    "muster_raft_commit_seconds",
    "muster_raft_elections_total",
    "muster_raft_groups",
    "muster_raft_heartbeat_send_gap_seconds",
    "muster_raft_pauses_total",
    "muster_raft_unapplied_entries",
    "muster_ready",
    "muster_task_",
    "muster_vms_running",
    "process_",
];

#[cfg(test)]
mod tests {
    #[test]
    fn the_shipped_rules_and_dashboard_need_nothing_else() {
        let summary = runtime::Exposition::only(super::FAMILIES);
        let texts = [
            include_str!("../../../../packaging/monitoring/rules.yml"),
            include_str!("../../../../packaging/monitoring/dashboard.json"),
        ];
        let words = texts.iter().flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));
        let missing: Vec<_> = words.filter(|word| word.starts_with("muster_") && !summary.wants(word)).collect();
        assert!(missing.is_empty() && !summary.wants("muster_peer_send_delay_seconds"), "{missing:?}");
    }
}
