{{- if .Values.scaleGuard.enabled }}
{{- $name := include "dynamo.fullname" . }}
{{- $replicas := int .Values.replicaCount }}
{{- $policy := printf "%s-scale-guard.%s" $name .Release.Namespace }}
# Refuses to shrink the StatefulSet unless the nodes have been decommissioned, and keeps the annotation
# dynamo/replica-count equal to the number of nodes.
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
    - {name: before, expression: "int(oldObject.spec.?replicas.orValue(0))"}
    - {name: after, expression: "int(object.spec.?replicas.orValue(0))"}
    # A request of "kubectl scale" has no annotations, so the number of this revision stands in.
    - {name: isScale, expression: "request.?subResource.orValue('') == 'scale'"}
    - name: declared
      expression: "variables.isScale ? {{ $replicas }} : int(object.metadata.?annotations['dynamo/replica-count'].orValue('0'))"
    - name: installed
      expression: "variables.isScale ? {{ $replicas }} : int(oldObject.metadata.?annotations['dynamo/replica-count'].orValue('0'))"
    - {name: shrinks, expression: "variables.after > 0 && (variables.after < variables.before || variables.after < variables.installed)"}
    - {name: client, expression: "string(request.?options.?fieldManager.orValue(''))"}
    # Helm has run the hook before it changes the StatefulSet. It marks its objects only when it applies
    # them, so the output of "helm template" lacks the annotation.
    - name: ranHook
      expression: >-
        variables.before > 0 && variables.client != '' && !variables.client.startsWith('kubectl') &&
        (object.metadata.?annotations['meta.helm.sh/release-name'].hasValue()
        {{- if .Values.jobs.decommission.always }} || variables.client.startsWith('argocd'){{ end }})
    # An operator's record of "dynamo cluster shrink". The generation makes it valid only once.
    - {name: record, expression: "string(variables.after) + '@' + string(oldObject.metadata.?generation.orValue(0))"}
  validations:
    # Stopping all nodes is safe.
    - expression: variables.after in [0, variables.before, variables.declared]
      messageExpression: >-
        'the number of pods must be replicaCount or 0; run: helm upgrade {{ .Release.Name }} CHART -n {{ .Release.Namespace }}
        --reuse-values --set replicaCount=' + string(variables.after) + ' (and set it in your values file too)'
    - expression: >-
        !variables.shrinks || variables.ranHook ||
        object.metadata.?annotations['dynamo/decommissioned'].orValue('') == variables.record
      messageExpression: >-
        'this would stop nodes that still have data; while all pods run, use "helm upgrade", or run "dynamo cluster shrink --wait" and then:
        kubectl annotate statefulset {{ $name }} -n {{ .Release.Namespace }} --overwrite dynamo/decommissioned=' + variables.record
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
