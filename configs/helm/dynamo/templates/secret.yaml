{{- $keys := include "dynamo.secretKeys" . | fromJsonArray }}
{{- $existing := (lookup "v1" "Secret" .Release.Namespace (include "dynamo.authSecret" .)).data | default dict }}
{{- /* The check before an upgrade does not get the secrets. */}}
{{- with get $existing "cluster-secret" }}
{{- if lt (b64dec . | trim | splitList "\n" | first | trim | len) 32 }}
{{- fail (printf "the first line of cluster-secret in the Secret %s has fewer than 32 characters, so it could be guessed. Add a longer secret as the second line, wait until every pod has reloaded it, and then swap the two" (include "dynamo.authSecret" $)) }}
{{- end }}
{{- end }}
{{- if .Values.auth.existingSecret }}
{{- range $keys }}
{{- if and $existing (not (hasKey $existing .)) }}
{{- fail (printf "auth.existingSecret: the Secret %s has no key %s; add it with a random value" $.Values.auth.existingSecret .) }}
{{- end }}
{{- end }}
{{- else }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "dynamo.metadata" (list . "-auth") | nindent 2 }}
  annotations:
    # The volumes outlive the release too.
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- range $keys }}
  {{ . }}: {{ get $existing . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
