{{/*
A generated Secret. Takes (list ROOT NAME ENCODED_DATA). It is kept like the volumes.
Without a view of Kubernetes each rendering has new contents, which must not replace those in use.
*/}}
{{- define "ottla.secret" }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "ottla.metadata" (slice . 0 2) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
{{- if not (first .).running.isVisible }}
immutable: true
{{- end }}
data: {{- toYaml (last .) | nindent 2 }}
{{- end }}

{{/* The data of a CA's Secret: the existing one, or a new one. Takes (list ROOT NAME KEY_TYPE). */}}
{{- define "ottla.authority" -}}
{{- with (lookup "v1" "Secret" (first .).Release.Namespace (index . 1)).data -}}
  {{- toJson . -}}
{{- else -}}
  {{- $new := genCAWithKey (index . 1) 7300 (genPrivateKey (last .)) -}}
  {{- dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) | toJson -}}
{{- end -}}
{{- end }}

{{/*
The Secret of a certificate. It is issued again when its inputs change, or after half of its validity.
Takes a dict: root, name, authority, hosts, addresses and days.
*/}}
{{- define "ottla.certificate" -}}
{{- $data := (lookup "v1" "Secret" .root.Release.Namespace .name).data | default dict -}}
{{- $ca := get .authority "tls.crt" -}}
{{- $inputs := list $ca .hosts .addresses .days | toJson | sha256sum | b64enc -}}
{{- $now := now | unixEpoch | int64 -}}
{{- if or (ne (get $data "inputs") $inputs) (gt $now (get $data "renew-after" | b64dec | int64)) -}}
  {{- $new := genSignedCertWithKey .name .addresses .hosts (int .days) (buildCustomCert $ca (get .authority "tls.key")) (genPrivateKey "ecdsa") -}}
  {{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" $ca
    "inputs" $inputs "renew-after" (add $now (mul .days 43200) | toString | b64enc) -}}
{{- end -}}
{{ include "ottla.secret" (list .root .name $data) }}
{{- end }}
