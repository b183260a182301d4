{{- /* The dedicated controllers. */ -}}
{{- include "ottla.prepare" . -}}
{{- if not .Values.combined -}}
{{- /* Both roles roll at the same pace. Half a pause between them keeps an election out of a broker's handover. */ -}}
{{- $delay := semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version | ternary (div .Values.minReadySeconds 2) 0 -}}
{{ include "ottla.nodes" (dict
  "root" . "role" "controller" "values" .Values.controllers "firstId" .plan.voters.firstId
  "roles" (list "controller") "stopDelaySeconds" $delay "graceSeconds" (add $delay 30)) }}
{{- end }}
