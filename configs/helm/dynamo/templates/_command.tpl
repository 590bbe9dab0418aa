{{/* Parts of the pods that run dynamo commands against the cluster. They get no cluster secret and no private key. */}}

{{/* The argument is (list ROOT COMPONENT). */}}
{{- define "dynamo.commandLabels" -}}
{{ include "dynamo.labels" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* The argument is a dict with root, name and args, and optionally endpoint, resources, env, envFrom and mounts.
With eitherScheme, the command is a hook that also tries https, and the pod needs dynamo.hookVolumes. */}}
{{- define "dynamo.commandContainer" -}}
{{- $https := eq (include "dynamo.scheme" .root) "https" -}}
{{- $mayUseHTTPS := and (hasKey . "eitherScheme") .root.Values.tls.enabled (not $https) -}}
- name: {{ .name }}
  {{- include "dynamo.containerSettings" .root | nindent 2 }}
  args: {{ ternary (append .args "--https-ca=/etc/dynamo/tls/ca.crt") .args $mayUseHTTPS | toJson }}
  terminationMessagePolicy: FallbackToLogsOnError
  env:
    - {name: DYNAMO_ENDPOINT, value: {{ .endpoint | default (include "dynamo.url" .root) | quote }}}
    - {name: DYNAMO_TOKEN_FILE, value: /etc/dynamo/auth/admin-token}
    {{- if $https }}
    - {name: DYNAMO_CA, value: /etc/dynamo/tls/ca.crt}
    {{- end }}
    {{- with .env }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with .envFrom }}
  envFrom:
    - secretRef: {name: {{ . | quote }}}
  {{- end }}
  resources:
    {{- toYaml (.resources | default .root.Values.jobs.resources) | nindent 4 }}
  volumeMounts:
    - {name: auth, mountPath: /etc/dynamo/auth, readOnly: true}
    {{- if or $https $mayUseHTTPS }}
    - {name: tls, mountPath: /etc/dynamo/tls, readOnly: true}
    {{- end }}
    {{- with .mounts }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}

{{/* The entries of extraVolumeMounts that a Job can use, as JSON. The others name a volume that only the nodes have, such as "data". */}}
{{- define "dynamo.extraJobMounts" -}}
{{- $volumes := list -}}
{{- range .Values.extraVolumes -}}
  {{- $volumes = append $volumes .name -}}
{{- end -}}
{{- $mounts := list -}}
{{- range .Values.extraVolumeMounts -}}
  {{- if has .name $volumes -}}
    {{- $mounts = append $mounts . -}}
  {{- end -}}
{{- end -}}
{{- toJson $mounts -}}
{{- end -}}

{{- define "dynamo.commandVolumes" -}}
{{ include "dynamo.authVolume" . }}
{{- if eq (include "dynamo.scheme" .) "https" }}
{{ include "dynamo.caVolume" . }}
{{- end }}
{{- end -}}

{{- define "dynamo.authVolume" -}}
- name: auth
  secret:
    secretName: {{ include "dynamo.authSecret" . | quote }}
    items: [{key: admin-token, path: admin-token}]
{{- end -}}

{{- define "dynamo.caVolume" -}}
- name: tls
  secret:
    secretName: {{ include "dynamo.tlsSecret" . | quote }}
    items: [{key: ca.crt, path: ca.crt}]
{{- end -}}
