# Alert rules for Prometheus. Add this file to rule_files of prometheus.yml, and scrape /metrics of every node under the job name dynamo.
# docs/troubleshooting.md explains what to do for each alert.
groups:
  - name: dynamo
    rules:
      - alert: DynamoNodeDown
        expr: up{job="dynamo"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: docs/troubleshooting.md#node-not-ready
      # With service discovery, a pod that cannot start is not a target, so DynamoNodeDown does not fire for it.
      - alert: DynamoQuorumLost
        expr: absent(up{job="dynamo"}) or max by (job, namespace) (avg without (member) (dynamo_member_reachable)) <= 0.5
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "no node reaches a majority of the members"
          runbook: docs/troubleshooting.md#node-not-ready
      - alert: DynamoNodeNotReady
        expr: dynamo_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs, but serves no requests"
          runbook: docs/troubleshooting.md#node-not-ready
      - alert: DynamoMemberUnreachable
        expr: dynamo_member_reachable == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $labels.member }}"
          runbook: docs/troubleshooting.md#node-not-ready
      # Status 507 means a used quota or a full disk, which have their own alerts.
      - alert: DynamoErrors
        expr: sum by (instance) (rate(dynamo_http_requests_total{status=~"5..",status!="507"}[5m])) > 0.01 * sum by (instance) (rate(dynamo_http_requests_total[5m]))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} answers more than 1 % of its requests with an error"
          runbook: docs/troubleshooting.md#client-errors
      - alert: DynamoQuotaAlmostUsed
        expr: max by (job, namespace, keyspace) (dynamo_keyspace_stored_bytes / dynamo_keyspace_max_bytes) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "keyspace {{ $labels.keyspace }} has used more than 90 % of its quota"
          runbook: docs/monitoring.md#find-the-heaviest-keyspace
      - alert: DynamoDiskFull
        expr: dynamo_disk_full == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} takes no writes, because its disk is full"
          runbook: docs/troubleshooting.md#disk-full
      # Every node reports this metric for every member, so the alert also fires if the sick node cannot be scraped.
      - alert: DynamoDiskHung
        expr: max without (instance, pod) (dynamo_member_disk_hung) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.member }} hangs, so the other nodes treat it as down"
          runbook: docs/troubleshooting.md#disk-too-slow
      # After two to four minutes the members take the delay for the node's distance, and the alert ends.
      - alert: DynamoNodeSlow
        expr: max without (instance, pod) (dynamo_member_slow) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} answers slowly, so the other nodes run its queues"
          runbook: docs/troubleshooting.md#slow-node
      - alert: DynamoDiskStalled
        expr: dynamo_store_stalled == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} takes no writes, because its disk does not keep up"
          runbook: docs/troubleshooting.md#disk-too-slow
      - alert: DynamoCompactionBehind
        expr: dynamo_store_read_amplification > 20
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon take no writes, because its disk does not keep up"
          runbook: docs/troubleshooting.md#disk-too-slow
      - alert: DynamoDiskAlmostFull
        expr: dynamo_disk_free_bytes < 3 * dynamo_disk_watermark_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} will soon take no writes, because its disk is almost full"
          runbook: docs/troubleshooting.md#disk-full
      - alert: DynamoCorruptData
        expr: increase(dynamo_store_corrupt_total[1h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has read corrupt data: its disk may be failing"
          runbook: docs/troubleshooting.md#disk-failure
      - alert: DynamoHintsNotDelivered
        expr: dynamo_hint_oldest_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has kept writes for {{ $labels.for }} for more than an hour"
          runbook: docs/troubleshooting.md#hints-not-delivered
      # The timestamp is missing until the first comparison after a start.
      - alert: DynamoReplicasNotCompared
        expr: time() - (dynamo_exchange_clean_timestamp_seconds or (process_start_time_seconds and dynamo_ready)) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not synchronized with all other replicas for more than an hour"
          runbook: docs/troubleshooting.md#hints-not-delivered
      - alert: DynamoResolverQuarantined
        expr: dynamo_resolver_quarantined == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has quarantined the resolver of {{ $labels.keyspace }}: clients get siblings"
          runbook: docs/troubleshooting.md#resolver-quarantined
      - alert: DynamoMergesInexact
        expr: increase(dynamo_inexact_merges_total{reason!~"condition|partial"}[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gives inexact results ({{ $labels.reason }}): changes may be overridden"
          runbook: docs/exact-merges.md#inexact-merges
      - alert: DynamoHorizonShortened
        expr: max without (instance, pod) (dynamo_keyspace_horizon_shortened) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "keyspace {{ $labels.keyspace }} has less history than settle_after: raise history_bytes or add disk space"
          runbook: docs/reference/capacity.md#version-log
      - alert: DynamoHistoryMissing
        expr: increase(dynamo_merge_refusals_total[5m]) > 0 or increase(dynamo_history_missing_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing writes or showing siblings because no exact merge is possible"
          runbook: docs/exact-merges.md#limits
      # The gauge is updated every 5 to 15 minutes, so at least two passes must have found such a key.
      - alert: DynamoKeysUnmerged
        expr: sum without (instance, pod) (dynamo_unmerged_keys) > 0 unless ignoring (keyspace) count without (instance, pod, member) (dynamo_member_reachable == 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} key(s) of {{ $labels.keyspace }} stay at status 300 although all members are reachable"
          runbook: docs/monitoring.md#keys-that-stay-at-status-300
      - alert: DynamoMergesFail
        expr: increase(dynamo_keyspace_merge_failures_total[15m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the resolver of {{ $labels.keyspace }} fails on data that clients read from {{ $labels.instance }}"
          runbook: docs/troubleshooting.md#resolver-quarantined
      - alert: DynamoBackupOld
        expr: time() - (max without (instance, pod) (dynamo_backup_last_success_timestamp_seconds) > 0) > 26 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the last complete backup of keyspace {{ $labels.keyspace }} is older than 26 hours"
          runbook: docs/backup.md#schedule-and-monitor-backups
      - alert: DynamoClockWrong
        expr: abs(dynamo_clock_offset_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} differs from those of most other nodes by more than a minute"
          runbook: docs/troubleshooting.md#wrong-clock
      - alert: DynamoCertificateExpiring
        expr: dynamo_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the {{ $labels.certificate }} certificate of {{ $labels.instance }} or its CA expires within 14 days"
          runbook: docs/security.md#renew-certificates
      - alert: DynamoCertificateNotReloaded
        expr: dynamo_tls_reload_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use its changed certificate files"
          runbook: docs/security.md#renew-certificates
      - alert: DynamoIssuerKeysNotReloaded
        expr: dynamo_issuer_reload_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot load the keys of issuer {{ $labels.issuer }}, and would refuse its tokens after a restart"
          runbook: docs/security.md#accept-the-tokens-of-an-openid-connect-provider
      - alert: DynamoNodeRejected
        expr: increase(dynamo_peer_refused_total[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} and another node reject each other"
          runbook: docs/troubleshooting.md#node-not-ready
