{{- if and .Values.tls.enabled .Values.tls.certManager.enabled }}
{{- $name := include "dynamo.fullname" . }}
{{- $settings := .Values.tls.certManager }}
{{- if not $settings.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "dynamo.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "dynamo.metadata" (list . "-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }}-ca
  secretName: {{ $name }}-ca
  duration: 87600h
  # A new key would make the nodes distrust each other until all have the renewed files.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "dynamo.metadata" (list . "-ca") | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-ca}
---
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "dynamo.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ include "dynamo.tlsSecret" . }}
  duration: {{ $settings.duration }}
  renewBefore: {{ $settings.renewBefore }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  usages: [digital signature, server auth, client auth]
  commonName: {{ $name }}
  dnsNames:
    {{- concat (include "dynamo.dnsNames" . | fromJsonArray) ($settings.extraDnsNames | default list) | toYaml | nindent 4 }}
  issuerRef:
    {{- $settings.issuerRef | default (dict "kind" "Issuer" "name" (printf "%s-ca" $name)) | toYaml | nindent 4 }}
{{- end }}
