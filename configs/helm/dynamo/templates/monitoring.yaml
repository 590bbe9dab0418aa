{{- $name := include "dynamo.fullname" . }}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "dynamo.metadata" (list $ "") | nindent 2 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # The headless Service, which also lists pods that are not ready.
  selector:
    matchLabels:
      {{- include "dynamo.selectorLabels" $ | nindent 6 }}
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .interval }}
      scheme: {{ include "dynamo.scheme" $ }}
      {{- if not $.Values.metrics.public }}
      authorization:
        credentials: {name: {{ include "dynamo.authSecret" $ | quote }}, key: metrics-token}
      {{- end }}
      {{- if eq (include "dynamo.scheme" $) "https" }}
      tlsConfig:
        serverName: {{ include "dynamo.serviceHost" $ }}
        ca: {secret: {name: {{ include "dynamo.tlsSecret" $ | quote }}, key: ca.crt}}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $name }}}
        # The pod's name stays when its address changes.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- end }}
{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
{{- /* Restrict each metric in the rules to this release. */}}
{{- $scope := printf "job=%q,namespace=%q" $name $.Release.Namespace }}
{{- $rules := $.Files.Get "files/alerts.yaml" | fromYaml }}
{{- if not $rules.groups }}
{{- fail "files/alerts.yaml of the chart is missing or has no rules" }}
{{- end }}
{{- if $.Values.backup.enabled }}
{{- $group := first $rules.groups }}
{{- $_ := set $group "rules" (append $group.rules ($.Files.Get "files/backup-alert.yaml" | fromYaml)) }}
{{- end }}
{{- range $rules.groups }}
{{- range .rules }}
{{- $expr := replace "job=\"dynamo\"" $scope .expr }}
{{- $expr = regexReplaceAll "(dynamo_\\w+)\\{" $expr (printf "${1}{%s," $scope) }}
{{- $_ := set . "expr" (regexReplaceAll "(dynamo_\\w+)([^\\w{]|$)" $expr (printf "${1}{%s}${2}" $scope)) }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "dynamo.metadata" (list $ "") | nindent 2 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- toYaml $rules | nindent 2 }}
{{- end }}
{{- end }}
