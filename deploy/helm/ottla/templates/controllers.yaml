{{- /* The dedicated controllers. */ -}}
{{- include "ottla.prepare" . -}}
{{- if not .Values.combined -}}
{{ include "ottla.nodes" (dict
  "root" . "role" "controller" "values" .Values.controllers "firstId" .plan.voters.firstId
  "roles" (list "controller") "graceSeconds" 30) }}
{{- end }}
