apiVersion: v1
kind: Pod
metadata:
  {{- include "dynamo.metadata" (list . "-test") | nindent 2 }}
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    {{- with .Values.jobs.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "dynamo.podSettings" . | nindent 2 }}
  restartPolicy: Never
  # Init containers run one after the other. The first one retries, because DNS caches may still say
  # that a new pod does not exist.
  initContainers:
    {{- $all := include "dynamo.podURLs" (list . .Values.replicaCount) }}
    {{- include "dynamo.commandContainer" (dict "root" . "name" "health" "args" (list "health" "--timeout=30s" "--retry-for=1m") "endpoint" $all) | nindent 4 }}
    {{- include "dynamo.commandContainer" (dict "root" . "name" "put" "args" (list "kv" "put" "default" "helm-test" "ok" "--w=all")) | nindent 4 }}
    {{- include "dynamo.commandContainer" (dict "root" . "name" "get" "args" (list "kv" "get" "default" "helm-test" "--r=all")) | nindent 4 }}
  containers:
    {{- include "dynamo.commandContainer" (dict "root" . "name" "delete" "args" (list "kv" "delete" "default" "helm-test")) | nindent 4 }}
  volumes:
    {{- include "dynamo.commandVolumes" . | nindent 4 }}
