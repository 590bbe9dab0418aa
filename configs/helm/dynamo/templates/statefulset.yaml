{{- include "dynamo.checkTLS" . }}
{{- $resolvers := include "dynamo.resolverFiles" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "dynamo.metadata" (list . "") | nindent 2 }}
  annotations:
    # The number of nodes, for the scale guard and the hooks. It outlasts a scale to 0.
    dynamo/replica-count: {{ int .Values.replicaCount | quote }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ include "dynamo.fullname" . }}-nodes
  # A pod with an empty volume waits for the others, which OrderedReady would never start.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  updateStrategy:
    {{- toYaml .Values.updateStrategy | nindent 4 }}
  persistentVolumeClaimRetentionPolicy:
    {{- toYaml .Values.persistence.retentionPolicy | nindent 4 }}
  selector:
    matchLabels:
      {{- include "dynamo.selectorLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "dynamo.selectorLabels" . | fromYaml) .Values.podLabels .Values.commonLabels | toYaml | nindent 8 }}
      annotations:
        checksum/cluster-file: {{ include "dynamo.restartChecksum" . | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "dynamo.podSettings" . | nindent 6 }}
      serviceAccountName: {{ include "dynamo.serviceAccount" . }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
      {{- else if or .Values.spread.zones .Values.spread.hosts }}
      topologySpreadConstraints:
        {{- range $key, $action := dict "topology.kubernetes.io/zone" .Values.spread.zones "kubernetes.io/hostname" .Values.spread.hosts }}
        {{- if $action }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $action }}
          labelSelector:
            matchLabels:
              {{- include "dynamo.selectorLabels" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      {{- end }}
      containers:
        - name: dynamo
          {{- include "dynamo.containerSettings" . | nindent 10 }}
          args:
            - serve
            - --file=/etc/dynamo/config/cluster.yaml
            - --node=$(POD_NAME)
            {{- if .Values.spread.zoneLabel }}
            - --zone=$(POD_ZONE)
            {{- end }}
            - --log-level={{ .Values.log.level }}
            - --log-format={{ .Values.log.format }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- with .Values.spread.zoneLabel }}
            - name: POD_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}
            {{- end }}
            {{- $resources := .Values.resources | default dict }}
            {{- /* A node reads its limit from the control group, and leaves room for memory outside the Go heap. */}}
            {{- if and ($resources.requests).memory (not ($resources.limits).memory) }}
            - name: GOMEMLIMIT
              valueFrom: {resourceFieldRef: {resource: requests.memory}}
            {{- end }}
            # For commands in "kubectl exec".
            - name: DYNAMO_ENDPOINT
              value: {{ include "dynamo.scheme" . }}://$(POD_NAME).{{ include "dynamo.podDomain" . }}:7101
            - name: DYNAMO_TOKEN_FILE
              value: /etc/dynamo/auth/admin-token
            {{- if .Values.tls.enabled }}
            - name: DYNAMO_CA
              value: /etc/dynamo/tls/ca.crt
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 7101}
            - {name: peer, containerPort: 7201}
            - {name: gossip, containerPort: 7301}
            - {name: gossip-udp, containerPort: 7301, protocol: UDP}
          # Only the startup probe asks whether the node is synced. As a readiness probe, it would take
          # healthy pods out of the Service whenever one of their peers is slow.
          startupProbe:
            {{- $path := ternary "/readyz?synced=true&quorum=true" "/readyz?synced=true" .Values.probes.startupNeedsQuorum }}
            {{- include "dynamo.probe" (list . $path .Values.probes.startup) | nindent 12 }}
          readinessProbe:
            {{- include "dynamo.probe" (list . "/readyz" .Values.probes.readiness) | nindent 12 }}
          livenessProbe:
            {{- include "dynamo.probe" (list . "/healthz" .Values.probes.liveness) | nindent 12 }}
          {{- with .Values.preStopSeconds }}
          lifecycle:
            preStop: {sleep: {seconds: {{ int . }}}}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml $resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/dynamo/config, readOnly: true}
            - {name: auth, mountPath: /etc/dynamo/auth, readOnly: true}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/dynamo/tls, readOnly: true}
            {{- end }}
            {{- if $resolvers }}
            - {name: resolvers, mountPath: /etc/dynamo/resolvers, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          configMap: {name: {{ include "dynamo.fullname" . }}}
        - name: auth
          secret: {secretName: {{ include "dynamo.authSecret" . | quote }}}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ include "dynamo.tlsSecret" . | quote }}}
        {{- end }}
        {{- with $resolvers }}
        - name: resolvers
          configMap: {name: {{ quote . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with .Values.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size | quote }}
