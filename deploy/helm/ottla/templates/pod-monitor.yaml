{{- /* Has the Prometheus Operator scrape all nodes under one job, as the alert rules expect. */ -}}
{{- include "ottla.prepare" . -}}
{{- if .Values.podMonitor.enabled -}}
{{- if and .Values.networkPolicy.enabled (not .Values.networkPolicy.internalFrom) -}}
{{- fail "podMonitor.enabled: the network policy keeps Prometheus from the nodes; name its pods in networkPolicy.internalFrom" -}}
{{- end -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "ottla.metadata" (list . (include "ottla.name" .) .Values.podMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "ottla.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: internal
      {{- if has .plan.internalTls (list "dial" "require") }}
      {{- if and .Values.internalTls.existingSecret (not .Values.podMonitor.tlsSecret) }}
      {{- fail "podMonitor.tlsSecret is missing: name a Secret with a client certificate from the CA of internalTls.existingSecret" }}
      {{- end }}
      {{- $secret := .Values.podMonitor.tlsSecret | default (printf "%s-metrics" (include "ottla.name" .)) | quote }}
      scheme: https
      tlsConfig:
        serverName: {{ include "ottla.bootstrapHost" . }}
        ca: {secret: {name: {{ $secret }}, key: ca.crt}}
        cert: {secret: {name: {{ $secret }}, key: tls.crt}}
        keySecret: {name: {{ $secret }}, key: tls.key}
      {{- end }}
      relabelings:
        {{- /* A pod keeps its name over a restart, and not its address. */}}
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
