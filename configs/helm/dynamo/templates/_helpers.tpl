{{- define "dynamo.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* Names of StatefulSets and CronJobs have at most 52 characters, including the suffix "-backup". */}}
{{- define "dynamo.fullname" -}}
{{- $name := include "dynamo.name" . -}}
{{- $default := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- default $default .Values.fullnameOverride | replace "." "-" | trunc 45 | trimSuffix "-" -}}
{{- end -}}

{{- define "dynamo.releaseLabels" -}}
app.kubernetes.io/name: {{ include "dynamo.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "dynamo.selectorLabels" -}}
{{ include "dynamo.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{- define "dynamo.labels" -}}
{{ include "dynamo.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | replace "+" "_" | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | quote }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Name, namespace and labels of an object. The argument is (list ROOT NAME-SUFFIX). */}}
{{- define "dynamo.metadata" -}}
{{- $root := first . -}}
name: {{ include "dynamo.fullname" $root }}{{ last . }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "dynamo.labels" $root | nindent 2 }}
{{- end -}}

{{- define "dynamo.image" -}}
{{- with .Values.image -}}
{{- if .digest }}{{ .repository }}@{{ .digest }}{{ else }}{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}{{ end -}}
{{- end -}}
{{- end -}}

{{- define "dynamo.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (ternary (include "dynamo.fullname" .) "default" .Values.serviceAccount.create) -}}
{{- end -}}

{{- define "dynamo.authSecret" -}}
{{- .Values.auth.existingSecret | default (printf "%s-auth" (include "dynamo.fullname" .)) -}}
{{- end -}}

{{/* The ConfigMap with resolver files. The pods mount it even if it is empty, so that the first file restarts none
of them. The result is empty if extraVolumeMounts has taken the volume's name or path. */}}
{{- define "dynamo.resolverFiles" -}}
{{- $name := .Values.resolvers.existingConfigMap | default (printf "%s-resolvers" (include "dynamo.fullname" .)) -}}
{{- range .Values.extraVolumeMounts -}}
  {{- if or (eq .name "resolvers") (eq (clean .mountPath) "/etc/dynamo/resolvers") -}}
    {{- $name = "" -}}
  {{- end -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "dynamo.serviceHost" -}}
{{ include "dynamo.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The domain of the pods' host names. */}}
{{- define "dynamo.podDomain" -}}
{{ include "dynamo.fullname" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* YAML reads an unquoted off as false. */}}
{{- define "dynamo.httpTLS" -}}
{{- if and .Values.tls.enabled .Values.tls.http }}{{ .Values.tls.http }}{{ else }}off{{ end -}}
{{- end -}}

{{/* With "accept", some nodes may not have TLS yet. */}}
{{- define "dynamo.scheme" -}}
{{- ternary "https" "http" (eq (include "dynamo.httpTLS" .) "require") -}}
{{- end -}}

{{- define "dynamo.url" -}}
{{ include "dynamo.scheme" . }}://{{ include "dynamo.serviceHost" . }}:{{ .Values.service.port }}
{{- end -}}

{{/* The names of the first pods, separated by commas. The argument is (list ROOT COUNT). */}}
{{- define "dynamo.pods" -}}
{{- $name := include "dynamo.fullname" (first .) -}}
{{- range $i := until (int (last .)) }}{{ if $i }},{{ end }}{{ $name }}-{{ $i }}{{ end -}}
{{- end -}}

{{/* The URLs of the first pods, in the same way. */}}
{{- define "dynamo.podURLs" -}}
{{- $root := first . -}}
{{- range $i, $pod := splitList "," (include "dynamo.pods" .) -}}
{{- if $i }},{{ end }}{{ include "dynamo.scheme" $root }}://{{ $pod }}.{{ include "dynamo.podDomain" $root }}:7101
{{- end -}}
{{- end -}}

{{/* A probe. The argument is (list ROOT PATH SETTINGS). */}}
{{- define "dynamo.probe" -}}
{{- $request := dict "path" (index . 1) "port" "http" "scheme" (include "dynamo.scheme" (first .) | upper) -}}
{{- toYaml (merge (deepCopy (last .)) (dict "httpGet" $request)) -}}
{{- end -}}

{{/* The settings that all pods of the chart share. */}}
{{- define "dynamo.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $key }}
{{ $key }}:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "dynamo.containerSettings" -}}
image: {{ include "dynamo.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
{{- end -}}
