{{- /* Records that the quorum exists, which forbids starting another. Upgrades make up for an installation that failed. */ -}}
{{- include "ottla.prepare" . -}}
{{- if not (lookup "v1" "ConfigMap" .Release.Namespace (include "ottla.founded" .)) -}}
{{- $events := "pre-upgrade" -}}
{{- if not (and .Release.IsUpgrade .running.hasQuorum) -}}
{{- $events = "post-install,post-upgrade" -}}
{{- /* One is enough: a quorum starts only when all of its controllers are formatted and respond. */ -}}
{{- $address := include "ottla.voters" . | splitList "," | first | splitList "@" | last -}}
{{ include "ottla.job" (dict
  "root" . "name" "wait-for-quorum" "events" $events "weight" 0 "retries" 6
  "steps" (list (dict "name" "wait" "args" (list "healthcheck" "--address" $address "--wait=240000")))) }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ottla.metadata" (list . (include "ottla.founded" .)) | nindent 2 }}
  annotations:
    {{- /* As a hook's resource it outlives the release, like the volumes. */}}
    helm.sh/hook: {{ $events }}
    helm.sh/hook-weight: "1"
data:
  founded: "true"
{{- end }}
