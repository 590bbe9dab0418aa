{{- $replicas := int .Values.replicaCount }}
{{- $installed := int (include "dynamo.installedNodes" .) }}
{{- if and (gt $installed $replicas) (eq (include "dynamo.runningPods" .) "0") }}
{{- fail (printf "the cluster has %d nodes and is stopped; start it with replicaCount=%d before you scale it down" $installed $installed) }}
{{- end }}
{{- /* Other upgrades skip the job, so that they can repair a cluster that is down. */}}
{{- if or (gt $installed $replicas) .Values.jobs.decommission.always }}
{{ include "dynamo.shrinkJob" (list . "decommission" "pre-upgrade") }}
---
{{- end }}
{{- /* A rollback reuses this manifest at a time when the number of pods is unknown. */}}
{{ include "dynamo.shrinkJob" (list . "rollback" "pre-rollback") }}
