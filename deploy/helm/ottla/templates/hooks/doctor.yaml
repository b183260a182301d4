{{- /* Stops an upgrade whose restarts would be unsafe. Without any ready broker, the upgrade can only be a repair. */ -}}
{{- include "ottla.prepare" . -}}
{{- $isDown := and (hasKey .running "brokerSize") (not .running.brokerIsReady) -}}
{{- if and .Values.doctor.enabled (not $isDown) -}}
{{- /* The retries outlast a stale DNS entry. */ -}}
{{ include "ottla.job" (dict
  "root" . "name" "doctor" "events" "pre-upgrade" "weight" 10 "retries" 2 "access" "running"
  "env" (list (dict "name" "OTTLA_DOCTOR_BEFORE_RESTART" "value" "true"))
  "steps" (list (dict "name" "doctor" "args" (list "doctor")))) }}
{{- end }}
