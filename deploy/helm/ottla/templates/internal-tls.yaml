{{- /* The CA of the nodes and the hooks, and a certificate with which Prometheus reads the internal port. */ -}}
{{- include "ottla.prepare" . -}}
{{- if and .plan.hasAuthority (not .Values.internalTls.existingSecret) -}}
{{- $name := include "ottla.authoritySecret" . -}}
{{- /* `ottla certificates` needs PKCS #8, in which Helm writes only Ed25519 keys. */ -}}
{{- $authority := include "ottla.authority" (list . $name "ed25519") | fromJson -}}
{{ include "ottla.secret" (list . $name $authority) }}
{{- if ne .plan.internalTls "none" -}}
{{ include "ottla.certificate" (dict "root" . "name" (printf "%s-metrics" (include "ottla.name" .)) "authority" $authority "hosts" list "addresses" list "days" 3650) }}
{{- end }}
{{- end }}
