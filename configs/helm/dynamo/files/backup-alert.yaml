# The chart adds this rule if backup.enabled is set. DynamoBackupOld ignores keyspaces that were never backed up.
alert: DynamoBackupMissing
expr: max by (job, namespace, keyspace) (dynamo_backup_last_success_timestamp_seconds) == 0
for: 26h
labels: {severity: warning}
annotations:
  summary: "keyspace {{ $labels.keyspace }} has never been backed up"
  runbook: docs/backup.md#schedule-and-monitor-backups
