{{- /* The brokers. With `combined`, the first of them are the controllers too. */ -}}
{{- include "ottla.prepare" . -}}
{{- $shutdown := .Values.brokers.shutdown -}}
{{ include "ottla.nodes" (dict
  "root" . "role" "broker" "values" .Values.brokers "firstId" 1
  "roles" (ternary (list "broker" "controller") (list "broker") .Values.combined)
  "graceSeconds" (add $shutdown.minIsrWaitSeconds $shutdown.timeoutSeconds 15)) }}
