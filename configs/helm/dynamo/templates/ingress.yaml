{{- $ingress := .Values.ingress }}
{{- if $ingress.enabled }}
{{- $host := required "ingress.enabled needs ingress.host" $ingress.host }}
{{- if not (or $ingress.tlsSecret $ingress.insecure) }}
{{- fail "ingress.enabled needs ingress.tlsSecret, or tokens and values would travel in the clear; if a load balancer ends TLS, or you trust the network, set ingress.insecure: true" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "dynamo.metadata" (list . "") | nindent 2 }}
  annotations:
    {{- mergeOverwrite (include "dynamo.ingressAnnotations" . | fromYaml) ($ingress.annotations | default dict) | toYaml | nindent 4 }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with $ingress.tlsSecret }}
  tls:
    - hosts: [{{ quote $host }}]
      secretName: {{ quote . }}
  {{- end }}
  rules:
    - host: {{ quote $host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ include "dynamo.fullname" . }}
                port: {name: http}
{{- end }}

{{/* docs/kubernetes.md lists what any controller must allow. These annotations do it for ingress-nginx; other controllers ignore them. */}}
{{- define "dynamo.ingressAnnotations" -}}
# A watch is a stream, and a long poll is silent for up to 5 minutes.
nginx.ingress.kubernetes.io/proxy-buffering: "off"
nginx.ingress.kubernetes.io/proxy-read-timeout: "330"
# A write that the proxy resends hides an attempt from the client.
nginx.ingress.kubernetes.io/proxy-next-upstream: "off"
# The nodes limit request bodies themselves, so the proxy passes them on without storing them.
nginx.ingress.kubernetes.io/proxy-body-size: "0"
nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
# Contexts and metadata are response headers.
nginx.ingress.kubernetes.io/proxy-buffer-size: 32k
# ingress-nginx 1.13.0 and 1.13.1 reject their whole configuration unless this is raised too.
nginx.ingress.kubernetes.io/proxy-busy-buffers-size: 64k
nginx.ingress.kubernetes.io/backend-protocol: {{ include "dynamo.scheme" . | upper }}
{{- end }}
