{{/* Not empty if the chart generates the certificates. */}}
{{- define "dynamo.generatesCertificates" -}}
{{- with .Values.tls }}{{ if and .enabled (not .existingSecret) (not .certManager.enabled) }}true{{ end }}{{ end -}}
{{- end -}}

{{/* The generated Secret has a name of its own, or cert-manager would replace the CA in the running pods. */}}
{{- define "dynamo.tlsSecret" -}}
{{- $suffix := ternary "tls" "certificates" .Values.tls.certManager.enabled -}}
{{- .Values.tls.existingSecret | default (printf "%s-%s" (include "dynamo.fullname" .) $suffix) -}}
{{- end -}}

{{/* The names that the nodes' certificate needs, as a JSON list. */}}
{{- define "dynamo.dnsNames" -}}
{{- $name := include "dynamo.fullname" . -}}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
{{- list (printf "*.%s" (include "dynamo.podDomain" .)) (include "dynamo.serviceHost" .) (printf "%s.svc" $service) $service $name "localhost" | toJson -}}
{{- end -}}

{{/* Refuses values that leave out TLS without saying so, or that would cut off the running pods and their clients. */}}
{{- define "dynamo.checkTLS" -}}
{{- $tls := .Values.tls -}}
{{- $choices := `To move a running cluster to TLS, upgrade with tls: {enabled: true, peers: accept, http: accept}, switch the clients to https, and upgrade again with peers and http set to require. To stay without certificates, set tls: {enabled: false, http: "off"}` -}}
{{- if and $tls.existingSecret $tls.certManager.enabled -}}
  {{- fail "tls.existingSecret and tls.certManager.enabled cannot be combined" -}}
{{- end -}}
{{- if $tls.enabled -}}
  {{- $installed := dig "data" "cluster.yaml" "" (lookup "v1" "ConfigMap" .Release.Namespace (include "dynamo.fullname" .)) -}}
  {{- $isRequired := or (eq $tls.peers "require") (eq (include "dynamo.httpTLS" .) "require") -}}
  {{- if and $installed (not (hasKey (fromYaml $installed) "tls")) $isRequired -}}
    {{- fail (printf "the installed release has no TLS, so pods that require it would be cut off. %s" $choices) -}}
  {{- end -}}
{{- else if or $tls.existingSecret $tls.certManager.enabled -}}
  {{- fail "tls.existingSecret and tls.certManager need tls.enabled: true" -}}
{{- else if has $tls.http (list "require" "accept") -}}
  {{- fail (printf "tls.enabled is false, so tokens and values would travel in the clear. %s" $choices) -}}
{{- end -}}
{{- end -}}
