# For clients.
apiVersion: v1
kind: Service
metadata:
  {{- include "dynamo.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "dynamo.selectorLabels" . | nindent 4 }}
  ports:
    - {name: http, port: {{ .Values.service.port }}, targetPort: http, appProtocol: {{ include "dynamo.scheme" . }}}
---
# Gives each pod its DNS name, and lists all pods in the SRV records of the seed name.
apiVersion: v1
kind: Service
metadata:
  {{- include "dynamo.metadata" (list . "-nodes") | nindent 2 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  # A pod cannot become ready before its peers reach it.
  publishNotReadyAddresses: true
  selector:
    {{- include "dynamo.selectorLabels" . | nindent 4 }}
  ports:
    - {name: http, port: 7101, targetPort: http, appProtocol: {{ include "dynamo.scheme" . }}}
    - {name: peer, port: 7201, targetPort: peer, appProtocol: tcp}
    - {name: gossip, port: 7301, targetPort: gossip, appProtocol: tcp}
    - {name: gossip-udp, port: 7301, targetPort: gossip-udp, protocol: UDP}
