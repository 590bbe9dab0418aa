{{- $name := include "dynamo.fullname" . }}
{{- $replicas := int .Values.replicaCount }}
{{- $running := int ((lookup "apps/v1" "StatefulSet" .Release.Namespace $name).spec).replicas }}
{{- $command := list "cluster" "shrink" "--keep" (include "dynamo.pods" (list . $replicas)) "--yes" "--wait" }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "dynamo.metadata" (list . "-decommission") | nindent 2 }}
  annotations:
    {{- /* Other upgrades skip the job, so that they can repair a cluster that is down. A rollback reuses
    this manifest at a time when the number of pods is unknown. */}}
    helm.sh/hook: pre-rollback{{ if or (gt $running $replicas) .Values.jobs.decommission.always }},pre-upgrade{{ end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    metadata:
      labels:
        {{- include "dynamo.commandLabels" (list . "decommission") | nindent 8 }}
      annotations: {{ toJson .Values.jobs.podAnnotations }}
    spec:
      {{- include "dynamo.podSettings" . | nindent 6 }}
      restartPolicy: Never
      containers:
        {{- $endpoint := include "dynamo.podURLs" (list . (min $replicas 3)) }}
        {{- include "dynamo.commandContainer" (dict "root" . "name" "shrink" "args" $command "endpoint" $endpoint) | nindent 8 }}
      volumes:
        {{- include "dynamo.commandVolumes" . | nindent 8 }}
