{{- if and .Values.jobs.keyspaces.enabled .Values.keyspaces }}
{{- $resolvers := include "dynamo.resolverFiles" . }}
{{- $mounts := list (dict "name" "config" "mountPath" "/etc/dynamo/config" "readOnly" true) }}
{{- if $resolvers }}
{{- $mounts = append $mounts (dict "name" "resolvers" "mountPath" "/etc/dynamo/resolvers" "readOnly" true) }}
{{- end }}
{{- /* A resolver with an absolute path is in one of the extra volumes. */}}
{{- $mounts = concat $mounts (include "dynamo.extraJobMounts" . | fromJsonArray) }}
# The nodes create the keyspaces of the cluster file only at their first start.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "dynamo.metadata" (list . "-keyspaces") | nindent 2 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  template:
    metadata:
      labels:
        {{- include "dynamo.commandLabels" (list . "keyspaces") | nindent 8 }}
      annotations: {{ toJson .Values.jobs.podAnnotations }}
    spec:
      {{- include "dynamo.podSettings" . | nindent 6 }}
      restartPolicy: Never
      containers:
        {{- $args := list "keyspace" "apply" "--file=/etc/dynamo/config/cluster.yaml" }}
        {{- include "dynamo.commandContainer" (dict "root" . "name" "apply" "args" $args "mounts" $mounts "env" .Values.extraEnv) | nindent 8 }}
      volumes:
        {{- include "dynamo.commandVolumes" . | nindent 8 }}
        - name: config
          configMap: {name: {{ include "dynamo.fullname" . }}}
        {{- with $resolvers }}
        - name: resolvers
          configMap: {name: {{ quote . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
