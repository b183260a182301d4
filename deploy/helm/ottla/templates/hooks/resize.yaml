{{- /* Drains the brokers that an upgrade or a rollback removes, and unregisters them after an upgrade. */ -}}
{{- include "ottla.prepare" . -}}
{{- $to := int .Values.brokers.count -}}
{{- $from := int .running.brokers -}}
{{- $resize := list "brokers" "resize" (printf "--to=%d" $to) -}}
{{- $job := dict "root" . "weight" 20 "retries" 1 -}}

{{- /* A cluster that is down may get more brokers, but lose none. One that never had a quorum has no replicas. */ -}}
{{- $wasFounded := or .running.hasQuorum (lookup "v1" "ConfigMap" .Release.Namespace (include "ottla.founded" .)) -}}
{{- $shrinks := and (gt $from $to) $wasFounded -}}
{{- if or $shrinks (and (lt $from $to) .running.brokerIsReady) -}}
{{ include "ottla.job" (merge (dict
  "name" "resize" "events" "pre-upgrade" "access" "running"
  "steps" (list (dict "name" "resize" "args" (append $resize (printf "--from=%d" $from))))) $job) }}
{{- end }}

{{- /* A rollback and Argo CD learn the running count only when the hook starts. */ -}}
{{- $checksLate := and (not .running.isVisible) .Values.doctor.enabled -}}
{{- $late := append $resize "--from=$(BROKERS)" -}}
{{- if $checksLate }}{{ $late = append $late (printf "--voters=%v" .Values.controllers.count) }}{{ end -}}
{{- /* Argo CD runs the hook before its first sync too, when a generated CA does not exist yet. */ -}}
{{- if or .running.isVisible $checksLate .Values.internalTls.existingSecret (not .plan.hasAuthority) -}}
{{ include "ottla.job" (merge (dict
  "name" (ternary "rollback" "resize" .running.isVisible) "events" (ternary "pre-rollback" "pre-upgrade" .running.isVisible)
  "access" "planned" "data" (dict "BROKERS" "0") "dataIsEnv" true
  "env" (list (dict "name" "BROKERS" "valueFrom" (dict "configMapKeyRef" (dict "name" (include "ottla.stateName" .) "key" "brokers" "optional" true))))
  "steps" (list (dict "name" "resize" "args" $late))) $job) }}
{{- end }}

{{- if or $shrinks $checksLate -}}
{{ include "ottla.job" (merge (dict
  "name" "prune" "events" "post-upgrade" "access" "planned" "retries" 6
  "steps" (list (dict "name" "prune" "args" (list "brokers" "prune" (printf "--above=%d" $to))))) $job) }}
{{- end }}
