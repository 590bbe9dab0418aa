{{/* Helm reads the unquoted YAML key n as false. This renames it in the given mapping, unless --set has given n. */}}
{{- define "dynamo.restoreN" -}}
{{- if hasKey . "false" -}}
{{- if not (hasKey . "n") -}}
{{- $_ := set . "n" (get . "false") -}}
{{- end -}}
{{- $_ := unset . "false" -}}
{{- end -}}
{{- end -}}

{{/* The static tokens, as a JSON list. */}}
{{- define "dynamo.tokens" -}}
{{- $tokens := append (.Values.auth.tokens | default list) (dict "name" "admin" "role" "admin") -}}
{{- if not .Values.metrics.public -}}
  {{- range $tokens -}}
    {{- if eq .name "metrics" -}}
      {{- fail "auth.tokens: the name metrics is that of the token which the chart adds for Prometheus, with the role read in all keyspaces. Remove yours if it has the same rights, because the Secret keeps its value; otherwise rename it, or set metrics.public: true" -}}
    {{- end -}}
  {{- end -}}
  {{- $tokens = append $tokens (dict "name" "metrics" "role" "read") -}}
{{- end -}}
{{- toJson $tokens -}}
{{- end -}}

{{/* The keys of the Secret that the cluster file refers to, as a JSON list. */}}
{{- define "dynamo.secretKeys" -}}
{{- $keys := list "cluster-secret" -}}
{{- range include "dynamo.tokens" . | fromJsonArray -}}
  {{- $key := printf "%s-token" .name -}}
  {{- if has $key $keys -}}
    {{- fail (printf "auth.tokens: the name %s is already in use" .name) -}}
  {{- end -}}
  {{- $keys = append $keys $key -}}
{{- end -}}
{{- $issuers := list -}}
{{- range .Values.auth.issuers -}}
  {{- if has .name $issuers -}}
    {{- fail (printf "auth.issuers: the name %s is already in use" .name) -}}
  {{- end -}}
  {{- $issuers = append $issuers .name -}}
  {{- if not .jwks -}}
    {{- $keys = append $keys (printf "%s-key" .name) -}}
  {{- end -}}
{{- end -}}
{{- toJson $keys -}}
{{- end -}}

{{- define "dynamo.clusterFile" -}}
{{- $name := include "dynamo.fullname" . -}}
{{- $replicas := int .Values.replicaCount -}}

{{- $replication := deepCopy .Values.cluster.replication -}}
{{- include "dynamo.restoreN" $replication -}}
{{- $maxN := int (get $replication "n" | default 0) -}}
{{- $keyspaces := deepCopy .Values.keyspaces -}}
{{- range $k := $keyspaces -}}
  {{- include "dynamo.restoreN" $k -}}
  {{- $maxN = max $maxN (int (get $k "n" | default 0)) -}}
  {{- $file := get $k "resolver" -}}
  {{- if and $file (not (hasPrefix "builtin:" $file)) (not (hasPrefix "/" $file)) -}}
    {{- if not (or $.Values.resolvers.existingConfigMap (hasKey $.Values.resolvers.files $file) (hasKey $.Values.resolvers.binaryFiles $file)) -}}
      {{- fail (printf "keyspace %s: the resolver %s is not in resolvers.files or resolvers.binaryFiles" $k.name $file) -}}
    {{- end -}}
    {{- $_ := set $k "resolver" (printf "/etc/dynamo/resolvers/%s" $file) -}}
  {{- end -}}
  {{- if and $file (not (hasKey $k "conflict")) -}}
    {{- $_ := set $k "conflict" "resolver" -}}
  {{- end -}}
{{- end -}}
{{- if gt (int $maxN) $replicas -}}
  {{- fail (printf "replicaCount is %d, but a keyspace has n: %d; lower n in an upgrade of its own first" $replicas (int $maxN)) -}}
{{- end -}}

{{- $tokens := include "dynamo.tokens" . | fromJsonArray -}}
{{- range $t := $tokens -}}
  {{- $_ := set $t "token_file" (printf "/etc/dynamo/auth/%s-token" $t.name) -}}
{{- end -}}
{{- $issuers := deepCopy (.Values.auth.issuers | default list) -}}
{{- range $i := $issuers -}}
  {{- if not $i.jwks -}}
    {{- $_ := set $i "key_file" (printf "/etc/dynamo/auth/%s-key" $i.name) -}}
  {{- end -}}
{{- end -}}

cluster: {{ .Values.cluster.name | default $name | quote }}
cluster_id: {{ .Values.cluster.id | default (printf "%s/%s" .Release.Namespace $name | sha256sum | trunc 32) | quote }}
bootstrap: {{ .Values.cluster.bootstrap }}
auto_join: true
partitions: {{ int .Values.cluster.partitions }}
secret_file: /etc/dynamo/auth/cluster-secret
tokens:
  {{- toYaml $tokens | nindent 2 }}
{{- if .Values.metrics.public }}
public_metrics: true
{{- end }}
{{- if .Values.tls.enabled }}
tls:
  ca: /etc/dynamo/tls/ca.crt
  cert: /etc/dynamo/tls/tls.crt
  key: /etc/dynamo/tls/tls.key
  peers: {{ .Values.tls.peers | quote }}
  http: {{ include "dynamo.httpTLS" . | quote }}
{{- else }}
{{- /* Not "tls: {http: off}", because a pod of the previous release could not restart with that during an upgrade. */}}
insecure: true
{{- end }}
node_template:
  http: "0.0.0.0:7101"
  peer: "{id}.{{ include "dynamo.podDomain" . }}:7201"
  gossip: "0.0.0.0:7301"
  listen: {peer: "0.0.0.0:7201"}
  data: /data
seed: _peer._tcp.{{ include "dynamo.podDomain" . }}
{{- /* Only the founders are listed, so that scaling does not change the file and restarts no pod. */}}
nodes: {{ include "dynamo.pods" (list . (min $replicas (max 3 $maxN))) | splitList "," | toJson }}
{{- range $key, $value := dict "replication" $replication "keyspaces" $keyspaces "limits" .Values.cluster.limits "cors_origins" .Values.cluster.corsOrigins "issuers" $issuers }}
{{- if $value }}
{{ $key }}:
  {{- toYaml $value | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{/* A checksum of the settings that need a restart. The keyspaces need none, because a Job applies them. */}}
{{- define "dynamo.restartChecksum" -}}
{{- $values := set (omit .Values "keyspaces") "keyspaces" list -}}
{{- include "dynamo.clusterFile" (dict "Values" $values "Release" .Release "Chart" .Chart) | sha256sum -}}
{{- end -}}
