apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "dynamo.metadata" (list . "") | nindent 2 }}
data:
  cluster.yaml: |
    {{- include "dynamo.clusterFile" . | nindent 4 }}
{{- with .Values.resolvers }}
{{- if and .existingConfigMap (or .files .binaryFiles) }}
{{- fail "resolvers.existingConfigMap cannot be combined with resolvers.files or resolvers.binaryFiles" }}
{{- end }}
{{- if not .existingConfigMap }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "dynamo.metadata" (list $ "-resolvers") | nindent 2 }}
data: {{ toJson .files }}
binaryData: {{ toJson .binaryFiles }}
{{- end }}
{{- end }}
