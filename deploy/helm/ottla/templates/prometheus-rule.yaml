{{- /* The alert rules, for the Prometheus Operator. */ -}}
{{- include "ottla.prepare" . -}}
{{- if .Values.prometheusRule.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "ottla.metadata" (list . (include "ottla.name" .) .Values.prometheusRule.labels) | nindent 2 }}
spec: {{- .Files.Get "alerts.yml" | required "the chart has no alerts.yml: copy deploy/alerts.yml into it" | nindent 2 }}
{{- end }}
