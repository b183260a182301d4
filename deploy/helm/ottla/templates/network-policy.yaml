{{- /* Client ports are open to everybody, the internal ports to this release's own pods. */ -}}
{{- include "ottla.prepare" . -}}
{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "ottla.metadata" (list . (include "ottla.name" .)) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "ottla.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 9092}, {port: 9093}, {port: 9094}, {port: 9095}, {port: 9096}]
    - ports: [{port: 19093}, {port: 19094}]
      from:
        - podSelector:
            matchLabels: {{- include "ottla.selector" . | nindent 14 }}
    - ports: [{port: 19092}]
      from:
        - podSelector:
            matchLabels: {{- include "ottla.selector" . | nindent 14 }}
        {{- with .Values.networkPolicy.internalFrom }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
