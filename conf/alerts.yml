# Example alerting rules for Prometheus. Adjust the thresholds to your workload. They assume one
# scrape job per ring. With `metrics-port 9121` on every node, add this to prometheus.yml:
#
#   rule_files: [alerts.yml]
#   scrape_configs:
#     - job_name: redynamo
#       static_configs:
#         - targets: ["n1:9121", "n2:9121", "n3:9121"]

groups:
  - name: redynamo-availability
    rules:
      - alert: RedynamoDown
        expr: up{job="redynamo"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          description: Check that the process is running and that metrics-port is reachable.

      - alert: RedynamoNotReady
        expr: redynamo_serving == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is not serving clients."
          description: GET /readyz and the log give the reason.

      - alert: RedynamoMemberDown
        expr: redynamo_member_up == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports member {{ $labels.member }} as down."
          description: >-
            Restart, replace or remove the member. Tombstones are not reaped while it is down.

      - alert: RedynamoRequestsFailing
        expr: >-
          increase(redynamo_errors_total{code=~"UNAVAILABLE|UNCERTAIN|CLUSTERDOWN|MISCONF"}[2m]) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} keeps returning {{ $labels.code }} errors."
          description: Check DYN.RING STATUS and the storage state of each member.

      - alert: RedynamoSlowCommands
        expr: >-
          histogram_quantile(0.99,
          sum without (command) (rate(redynamo_command_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 command latency of {{ $labels.instance }} is above 250 ms."
          description: SLOWLOG GET shows the slow commands and what they waited for.

      - alert: RedynamoCertificateExpiring
        expr: redynamo_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires within 14 days."
          description: Renew it, then reload it with CONFIG SET tls-cert-file.

  - name: redynamo-ring
    rules:
      - alert: RedynamoLayoutConflict
        expr: redynamo_layout_conflict == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} and a peer have conflicting layouts."
          description: >-
            Both sides of a partition were changed with FORCE. Keep one and rebuild the other.

      - alert: RedynamoRingChangeStuck
        expr: redynamo_ring_transition > 0
        for: 2h
        labels: { severity: warning }
        annotations:
          summary: "A membership change has been open on {{ $labels.instance }} for two hours."
          description: DYN.RING STATUS shows the members with pending partitions.

      - alert: RedynamoMixedVersions
        expr: redynamo_members_outdated > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has peers that run an older version."
          description: Finish the rolling upgrade.

      - alert: RedynamoClockSkew
        expr: abs(redynamo_clock_offset_seconds) > 0.5
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by more than 500 ms."
          description: Check time synchronization. A node refuses writes beyond one second.

      - alert: RedynamoHintsUndelivered
        expr: redynamo_hint_oldest_age_seconds > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} holds hints that are over an hour old."
          description: Bring their owner back, and do not wipe this node until they are delivered.

      - alert: RedynamoHintQuotaLow
        expr: redynamo_hints_bytes > 0.8 * redynamo_hint_quota_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has used 80% of its hint quota."
          description: Bring the missing members back, or raise hint-quota-bytes.

      - alert: RedynamoAntiEntropyBehind
        expr: redynamo_sync_oldest_clean_age_seconds > 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has not been in sync with all its peers for an hour."
          description: Look for members that are down or overloaded.

  - name: redynamo-storage
    rules:
      - alert: RedynamoStorageReadOnly
        expr: redynamo_storage_state{state="fenced"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The storage of {{ $labels.instance }} refuses writes."
          description: A write to the disk has failed. The log has the error.

      - alert: RedynamoStorageDamaged
        expr: redynamo_storage_state{state="degraded"} == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found lost or corrupt records."
          description: Check the disk. A ring repairs the records; a single node needs a backup.

      - alert: RedynamoDiskFull
        expr: redynamo_disk_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, and it refuses new data."
          description: Delete keys or add disk space. Reads and deletes still work.

      - alert: RedynamoDiskLow
        expr: >-
          redynamo_disk_free_bytes < redynamo_disk_reserve_bytes + 2 ^ 30
          or redynamo_disk_free_bytes < 0.2 * redynamo_storage_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left."
          description: Add disk space or delete data.

      - alert: RedynamoBackupFailed
        expr: redynamo_rdb_last_save_success == 0
        labels: { severity: warning }
        annotations:
          summary: "The last dump on {{ $labels.instance }} failed."
          description: The log has the error. Fix it and run BGSAVE again.

      - alert: RedynamoBackupStale
        expr: time() - max by (job) (redynamo_rdb_last_backup_timestamp_seconds) > 26 * 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "No node of {{ $labels.job }} has written a dump for 26 hours."
          description: Set backup-interval on one node. Remove this rule if you take no daily backups.

      - alert: RedynamoScheduledBackupFailed
        expr: redynamo_backup_last_ok == 0 and redynamo_backup_interval_seconds > 0
        labels: { severity: warning }
        annotations:
          summary: "The last scheduled backup on {{ $labels.instance }} failed."
          description: The log has the error. Earlier backups are intact.

      - alert: RedynamoScheduledBackupOverdue
        expr: redynamo_backup_age_seconds > 2 * (redynamo_backup_interval_seconds > 0)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The last good backup on {{ $labels.instance }} is over two intervals old."
          description: Check the log. If backups take that long, raise backup-interval.

  - name: redynamo-import
    rules:
      - alert: RedynamoImportFailed
        expr: max by (job) (redynamo_import_failed and redynamo_import_active == 1) == 1
        labels: { severity: warning }
        annotations:
          summary: "The import into {{ $labels.job }} has stopped, and the ring is read-only."
          description: INFO replication shows the reason in import_last_error.

      - alert: RedynamoImportLinkDown
        expr: >-
          max by (job) (redynamo_import_link_up
          and redynamo_import_active == 1 and redynamo_import_failed == 0) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has not been following its import source for 15 minutes."
          description: Check import_status in INFO replication. A large snapshot can take this long.

      - alert: RedynamoImportLagging
        expr: max by (job) (redynamo_import_lag_seconds and redynamo_import_link_up == 1) > 60
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is more than a minute behind its import source."
          description: Reduce the write load on the source, and do not cut over yet.

  - name: redynamo-capacity
    rules:
      - alert: RedynamoSaturated
        expr: rate(redynamo_event_loop_busy_seconds_total[5m]) > 0.9
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The main thread of {{ $labels.instance }} is over 90% busy."
          description: Spread the clients over more nodes, or look for expensive commands.

      - alert: RedynamoHeapLow
        expr: redynamo_heap_used_bytes > 0.85 * redynamo_heap_limit_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is close to its heap limit."
          description: Lower cache-bytes, or raise --max-old-space-size in NODE_OPTIONS.

      - alert: RedynamoConnectionsHigh
        expr: redynamo_connected_clients > 0.9 * redynamo_maxclients
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has used 90% of maxclients."
          description: Look for connection leaks with CLIENT LIST, or raise maxclients.

      - alert: RedynamoRegionLag
        expr: redynamo_region_lag_seconds > 60
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} may lack over a minute of writes from {{ $labels.region }}."
          description: Run redynamo region status in both regions, and restore the link.

      - alert: RedynamoRegionReapingBlocked
        expr: redynamo_region_reaping_blocked_seconds > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has kept all tombstones for over an hour."
          description: Repair or remove the member or region that redynamo region status names.

      - alert: RedynamoRegionClockOffset
        expr: abs(redynamo_region_clock_offset_seconds) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.region }} differs from that of {{ $labels.instance }}."
          description: Synchronize the clocks. Reaping and flushes stop at one second.
