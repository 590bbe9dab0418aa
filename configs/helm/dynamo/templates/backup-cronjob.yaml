{{- with .Values.backup }}
{{- if .enabled }}
{{- if eq (not .s3Url) (not .existingClaim) }}
{{- fail "backup.enabled needs either backup.s3Url or backup.existingClaim" }}
{{- end }}
{{- $location := list (.s3Url | default "/backup/dynamo") }}
{{- if .s3Endpoint }}
{{- $location = append $location (printf "--s3-endpoint=%s" .s3Endpoint) }}
{{- end }}
{{- $container := dict "root" $ "resources" .resources "env" .extraEnv "envFrom" .credentialsSecret }}
{{- if .existingClaim }}
{{- $_ := set $container "mounts" (list (dict "name" "backup" "mountPath" "/backup")) }}
{{- else }}
{{- /* Such as the CA of a private S3 server. */}}
{{- $_ := set $container "mounts" (include "dynamo.extraJobMounts" $ | fromJsonArray) }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "dynamo.metadata" (list $ "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .schedule }}
  {{- with .timeZone }}
  timeZone: {{ quote . }}
  {{- end }}
  suspend: {{ .suspend }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        metadata:
          labels:
            {{- include "dynamo.commandLabels" (list $ "backup") | nindent 12 }}
          annotations: {{ toJson $.Values.jobs.podAnnotations }}
        spec:
          {{- include "dynamo.podSettings" $ | nindent 10 }}
          serviceAccountName: {{ .serviceAccountName | default (include "dynamo.serviceAccount" $) }}
          restartPolicy: Never
          {{- /* As an init container, the backup must succeed before old restore points are pruned. */}}
          {{ ternary "initContainers" "containers" (gt (int .keepLast) 0) }}:
            {{- $args := concat (list "backup") $location (.extraArgs | default list) }}
            {{- include "dynamo.commandContainer" (merge (dict "name" "backup" "args" $args) $container) | nindent 12 }}
          {{- if gt (int .keepLast) 0 }}
          containers:
            {{- $args := concat (list "backup" "prune") $location (list (printf "--keep-last=%d" (int .keepLast))) }}
            {{- include "dynamo.commandContainer" (merge (dict "name" "prune" "args" $args) $container) | nindent 12 }}
          {{- end }}
          volumes:
            {{- include "dynamo.commandVolumes" $ | nindent 12 }}
            {{- if .existingClaim }}
            - name: backup
              persistentVolumeClaim: {claimName: {{ quote .existingClaim }}}
            {{- else if $.Values.extraVolumes }}
            {{- toYaml $.Values.extraVolumes | nindent 12 }}
            {{- end }}
{{- end }}
{{- end }}
