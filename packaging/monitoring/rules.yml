# Alerting rules for Prometheus. They expect one job for each cluster, whose name begins with "muster". It can scrape
# /metrics of every node, or /metrics/cluster or /metrics/summary of one with "honor_labels: true".
groups:
  - name: muster
    rules:
      - alert: MusterNodeDown
        expr: up{job=~"muster.*"} == 0 or muster_node_up == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: Start it, or run `muster node remove` if it is gone for good.

      - alert: MusterNodeNotReady
        expr: muster_ready == 0 or muster_core_answered == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} runs, but cannot do its work"
          description: "`muster status` names the reason."

      - alert: MusterNoLeader
        expr: sum by (job) (muster_raft_groups{state="led"}) < max by (job) (muster_cluster_partitions) + 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: A partition or the cluster's state has no leader, so its writes wait
          description: Bring back a majority of its replicas. `muster status` shows which nodes are missing.

      - alert: MusterPeerUnreachable
        expr: muster_peer_connected == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no connection to the node with the id {{ $labels.peer }}"
          description: If both run, check the firewall between them.

      - alert: MusterDiskFilling
        expr: muster_data_dir_used_bytes / (muster_data_dir_used_bytes + muster_data_dir_free_bytes) >= 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full
          description: Shorten the retention of topics, delete what is not needed, or enlarge the disk.

      - alert: MusterDiskFull
        expr: muster_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: The disk of {{ $labels.instance }} is full, and the node refuses writes
          description: Shorten the retention of topics, delete what is not needed, or enlarge the disk.

      - alert: MusterDiskSlow
        expr: histogram_quantile(0.99, rate(muster_journal_sync_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: One write in 100 on {{ $labels.instance }} takes more than 250 ms
          description: Look for other users of the disk.

      # 30 days ahead, or in the last quarter of the lifetime if that is shorter: certbot renews when a third is left.
      - alert: MusterCertificateExpiring
        expr: |
          muster_certificate_expiry_timestamp_seconds - time()
            < clamp_max((muster_certificate_expiry_timestamp_seconds - muster_certificate_start_timestamp_seconds) / 4, 30 * 86400)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The certificate {{ $labels.certificate }} of {{ $labels.instance }} expires soon, or has expired
          description: Replace the file, or the authority with `muster tls rotate`.

      # The cluster's own alerts that have no rule above, such as those about backups. They bring their severity.
      - alert: MusterAlertRaised
        expr: |
          max by (job, alert, subject, severity) (
            muster_alert_raised{alert!~"node_unreachable|disk_filling|certificate_expiring|authority_expiring"}
          )
        annotations:
          summary: "{{ $labels.alert }}: {{ $labels.subject }}"
          description: "`muster status` says what is wrong and what to do."

      - alert: MusterLeadersChange
        expr: max by (job, topic, partition) (changes(muster_group_term[15m])) > 6
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.topic }}/{{ $labels.partition }} elects new leaders again and again"
          description: "`muster status --consensus` shows which node is late."

      # With another heartbeat_interval_ms, set `le` to the interval plus 50 ms.
      - alert: MusterHeartbeatsLate
        expr: |
          1 - sum by (job, instance) (rate(muster_raft_heartbeat_send_gap_seconds_bucket{le="0.2"}[10m]))
            / sum by (job, instance) (rate(muster_raft_heartbeat_send_gap_seconds_count[10m])) > 0.001
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: More than one heartbeat in 1,000 leaves {{ $labels.instance }} over 50 ms late
          description: The node gets too little CPU time.

      - alert: MusterNodeStalls
        expr: increase(muster_raft_pauses_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} stood still for longer than an election timeout"
          description: Its host was paused, suspended or overloaded.

      - alert: MusterVmFailed
        expr: max by (job) (muster_cluster_vms{phase="failed"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A VM cannot be started, or keeps ending soon after its start
          description: "`muster vm list` names the reason."
