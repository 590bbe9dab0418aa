{{- $keys := include "dynamo.secretKeys" . | fromJsonArray }}
{{- $existing := (lookup "v1" "Secret" .Release.Namespace (include "dynamo.authSecret" .)).data | default dict }}
{{- if .Values.auth.existingSecret }}
{{- range $keys }}
{{- if and $existing (not (hasKey $existing .)) }}
{{- fail (printf "auth.existingSecret: the Secret %s has no key %s" $.Values.auth.existingSecret .) }}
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
