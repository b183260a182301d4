{{/* Names, labels and addresses. */}}

{{/* A StatefulSet's name may have 52 characters, and "-controller" follows. */}}
{{- define "ottla.name" -}}
{{- $name := .Values.fullnameOverride | default (list .Release.Name .Values.nameOverride | compact | join "-") -}}
{{- if gt (len $name) 41 }}{{ fail (printf "the name %q is too long: use a release name or a fullnameOverride of at most 41 characters" $name) }}{{ end -}}
{{ $name }}
{{- end }}

{{/* It ignores the name overrides, so that a change of those is noticed. */}}
{{- define "ottla.stateName" -}}
{{ .Release.Name }}-{{ kebabcase .Chart.Name }}-state
{{- end }}

{{/* Without a version: selectors cannot change, and a new chart alone should restart nothing. */}}
{{- define "ottla.selector" -}}
app.kubernetes.io/name: {{ .Values.nameOverride | default "ottla" | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes (list ROOT MORE_LABELS...). Earlier labels take precedence. */}}
{{- define "ottla.labels" -}}
{{- $labels := include "ottla.selector" (first .) | fromYaml -}}
{{- range append (rest .) (first .).Values.commonLabels }}{{ $labels = merge $labels . }}{{ end -}}
{{ toYaml $labels }}
{{- end }}

{{/* Takes (list ROOT NAME MORE_LABELS...). A name that begins with a dash follows the release's. */}}
{{- define "ottla.metadata" -}}
name: {{ if hasPrefix "-" (index . 1) }}{{ include "ottla.name" (first .) }}{{ end }}{{ index . 1 }}
labels: {{- include "ottla.labels" (prepend (slice . 2) (first .)) | nindent 2 }}
{{- end }}

{{- define "ottla.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The DNS name of a node's pod. Takes (list ROOT ROLE ID), like the next two. */}}
{{- define "ottla.podHost" -}}
{{- $set := printf "%s-%s" (include "ottla.name" (first .)) (index . 1) -}}
{{ $set }}-{{ last . }}.{{ $set }}.{{ include "ottla.domain" (first .) }}
{{- end }}

{{/* The DNS name of a node's own Service. Its address outlasts the pod, so no DNS cache becomes stale. */}}
{{- define "ottla.serviceHost" -}}
{{ include "ottla.name" (first .) }}-node-{{ last . }}.{{ include "ottla.domain" (first .) }}
{{- end }}

{{/* The name that a node advertises inside Kubernetes. */}}
{{- define "ottla.host" -}}
{{ include (printf "ottla.%sHost" (first .).plan.addressing) . }}
{{- end }}

{{- define "ottla.voters" -}}
{{- $voters := .plan.voters -}}
{{- range $index := until (int .Values.controllers.count) -}}
{{- $id := add $voters.firstId $index -}}
{{ if $index }},{{ end }}{{ $id }}@{{ include "ottla.host" (list $ $voters.role $id) }}:{{ $voters.port }}
{{- end -}}
{{- end }}

{{- define "ottla.bootstrapHost" -}}
{{ include "ottla.name" . }}.{{ include "ottla.domain" . }}
{{- end }}

{{/* Every name of the bootstrap Service, separated by commas. */}}
{{- define "ottla.bootstrapNames" -}}
{{- $name := include "ottla.name" . -}}
{{ $name }},{{ $name }}.{{ .Release.Namespace }},{{ $name }}.{{ .Release.Namespace }}.svc,{{ include "ottla.bootstrapHost" . }}
{{- end }}

{{/* The listeners for clients inside Kubernetes. Each protocol has its own port, so that clients can move one by one. */}}
{{- define "ottla.clientListeners" -}}
{{- $ports := dict "PLAINTEXT" 9092 "SSL" 9093 "SASL_PLAINTEXT" 9095 "SASL_SSL" 9096 -}}
{{- range .plan.protocols }}
{{- $name := eq . "PLAINTEXT" | ternary "CLUSTER" . }}
- {name: {{ $name }}, protocol: {{ . }}, port: {{ get $ports . }}, portName: {{ lower $name | replace "_" "-" }}}
{{- end }}
{{- end }}

{{/* The ConfigMap that exists once the quorum does. A new cluster under an old release name does not find it. */}}
{{- define "ottla.founded" -}}
{{ include "ottla.name" . }}-founded-{{ sha256sum .plan.clusterId | trunc 8 }}
{{- end }}

{{/* With {id} still in it. */}}
{{- define "ottla.advertisedAddress" -}}
{{- $brokers := .Values.brokers -}}
{{- if and (not $brokers.advertisedAddress) (ne $brokers.service.type "ClusterIP") -}}
{{- fail (printf "brokers.service.type=%s needs brokers.advertisedAddress, such as kafka-{id}.example.com:9094" $brokers.service.type) -}}
{{- end -}}
{{- $address := $brokers.advertisedAddress | default (printf "%s-broker-{id}.%s:9094" (include "ottla.name" .) (include "ottla.domain" .)) -}}
{{- if not (and (contains "{id}" $address) (regexMatch "^([A-Za-z0-9.-]+|\\[[0-9A-Fa-f:]+\\]):[1-9][0-9]*$" (replace "{id}" "1" $address))) -}}
{{- fail (printf "brokers.advertisedAddress %q is not HOST:PORT with {id} in it, such as kafka-{id}.example.com:9094" $address) -}}
{{- end -}}
{{ $address }}
{{- end }}

{{- define "ottla.authoritySecret" -}}
{{ .Values.internalTls.existingSecret | default (printf "%s-internal-ca" (include "ottla.name" .)) }}
{{- end }}

{{- define "ottla.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-%s-tls" (include "ottla.name" .) (empty .Values.tls.issuerRef | ternary "server" "issued")) }}
{{- end }}

{{- define "ottla.adminSecret" -}}
{{ .Values.sasl.existingSecret | default (printf "%s-admin" (include "ottla.name" .)) }}
{{- end }}

{{/* Not empty if the chart creates a service account. The namespace's default one must not get to read nodes. */}}
{{- define "ottla.createsServiceAccount" -}}
{{- $isNamed := or .Values.serviceAccount.name .Values.brokers.serviceAccountName -}}
{{ if or .Values.serviceAccount.create (and .Values.rack.enabled (not $isNamed)) }}true{{ end }}
{{- end }}

{{- define "ottla.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (and (include "ottla.createsServiceAccount" .) (include "ottla.name" .)) }}
{{- end }}
