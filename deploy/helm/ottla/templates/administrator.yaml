{{- /* The first administrator's password. */ -}}
{{- include "ottla.prepare" . -}}
{{- if and .plan.sasl (not .Values.sasl.existingSecret) -}}
{{- $name := include "ottla.adminSecret" . -}}
{{- $data := (lookup "v1" "Secret" .Release.Namespace $name).data | default (dict "password" (randAlphaNum 32 | b64enc)) -}}
{{ include "ottla.secret" (list . $name $data) }}
{{- end }}
