{{- /* What later upgrades and installations must know about the volumes. It is kept as long as they are. */ -}}
{{- include "ottla.prepare" . -}}
{{- $stage := .running.internalTls | default .plan.internalTls -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ottla.metadata" (list . (include "ottla.stateName" .)) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
data:
  name: {{ include "ottla.name" . | quote }}
  clusterId: {{ quote .plan.clusterId }}
  combined: {{ quote .Values.combined }}
  controllers: {{ quote .Values.controllers.count }}
  brokers: {{ quote .Values.brokers.count }}
  authoritySecret: {{ include "ottla.authoritySecret" . | quote }}
  internalTls: {{ .plan.internalTls }}
  previousInternalTls: {{ eq $stage .plan.internalTls | ternary .running.previousInternalTls $stage | default $stage }}
