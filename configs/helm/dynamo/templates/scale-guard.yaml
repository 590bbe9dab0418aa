{{- if .Values.scaleGuard.enabled }}
{{- $name := include "dynamo.fullname" . }}
{{- $policy := printf "%s-scale-guard.%s" $name .Release.Namespace }}
# Refuses to shrink the StatefulSet unless Helm does it, which decommissions the nodes first.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  labels:
    {{- include "dynamo.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ $name }}]
  variables:
    - {name: before, expression: "oldObject.spec.?replicas.orValue(0)"}
    - {name: after, expression: "object.spec.?replicas.orValue(0)"}
  validations:
    # Stopping all nodes is safe.
    - expression: >-
        variables.after >= variables.before || variables.after == 0 ||
        object.metadata.?annotations['dynamo/replica-count'].orValue('') == string(variables.after)
      messageExpression: >-
        'this would stop nodes that still have data; run: helm upgrade {{ .Release.Name }} CHART -n {{ .Release.Namespace }}
        --reuse-values --set replicaCount=' + string(variables.after)
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $policy }}
  labels:
    {{- include "dynamo.labels" . | nindent 4 }}
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
{{- end }}
