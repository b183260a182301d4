{{- /* The certificate that brokers present to clients: from cert-manager, or generated. */ -}}
{{- include "ottla.prepare" . -}}
{{- if and .plan.tls (not .Values.tls.existingSecret) -}}
{{- $domain := include "ottla.domain" . -}}
{{- /* Wildcards cover a new broker before a renewed Secret has arrived. */ -}}
{{- $names := concat (include "ottla.bootstrapNames" . | splitList ",") .Values.tls.extraHosts
  (list (printf "*.%s" $domain) (printf "*.%s-broker.%s" (include "ottla.name" .) $domain)) -}}
{{- if .Values.brokers.advertisedAddress -}}
  {{- $host := regexReplaceAll ":[^:]*$" (include "ottla.advertisedAddress" .) "" | trimAll "[]" -}}
  {{- range until (int .Values.brokers.count) }}{{ $names = append $names (replace "{id}" (add1 . | toString) $host) }}{{ end -}}
{{- end -}}
{{- $hosts := list -}}
{{- $addresses := list -}}
{{- range uniq $names -}}
  {{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $hosts = append $hosts . }}{{ end -}}
{{- end -}}
{{- if .Values.tls.issuerRef -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "ottla.metadata" (list . (include "ottla.name" .)) | nindent 2 }}
spec:
  secretName: {{ include "ottla.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  commonName: {{ include "ottla.name" . }}
  dnsNames: {{ toJson $hosts }}
  {{- with $addresses }}
  ipAddresses: {{ toJson . }}
  {{- end }}
  duration: {{ mul .Values.tls.days 24 }}h
  usages: [digital signature, key encipherment, server auth]
{{- else -}}
{{- $name := printf "%s-server-ca" (include "ottla.name" .) -}}
{{- $authority := include "ottla.authority" (list . $name "ecdsa") | fromJson -}}
{{ include "ottla.secret" (list . $name $authority) }}
{{- include "ottla.certificate" (dict "root" . "name" (include "ottla.tlsSecret" .) "authority" $authority
  "hosts" (append $hosts "localhost") "addresses" $addresses "days" .Values.tls.days) }}
{{- end }}
{{- end }}
