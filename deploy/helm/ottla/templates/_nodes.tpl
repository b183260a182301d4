{{/*
The nodes of one role: their ConfigMap, Services, disruption budget and StatefulSet.
Takes a dict: root, role, values, firstId, graceSeconds, stopDelaySeconds, and roles, which are those of the first node.
*/}}
{{- define "ottla.nodes" -}}
{{- $component := dict "app.kubernetes.io/component" .role -}}
{{- $_ := set . "name" (printf "%s-%s" (include "ottla.name" .root) .role) -}}
{{- $_ := set . "selector" (merge (include "ottla.selector" .root | fromYaml) $component) -}}
{{- $_ := set . "listeners" (include "ottla.listeners" (prepend .roles .root) | fromYamlArray) -}}
{{- $_ := set . "properties" (include "ottla.properties" (prepend .roles .root)) -}}
{{- $_ := set . "journalSize" (.values.journal).size -}}
{{- $metadata := include "ottla.metadata" (list .root .name $component) -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- $metadata | nindent 2 }}
data:
  node.properties: | {{- trim .properties | nindent 4 }}
  {{- if .root.Values.combined }}
  {{- /* The pods share one template, so each finds its roles in a file that is named after its id. */}}
  {{- $broker := include "ottla.properties" (list .root "broker") }}
  {{- range until (int .values.count) }}
  {{ add1 . }}.properties: | {{- lt . (int $.root.Values.controllers.count) | ternary $.properties $broker | trim | nindent 4 }}
  {{- end }}
  {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- $metadata | nindent 2 }}
spec:
  clusterIP: None
  {{- include "ottla.nodeService" (list . .selector) | nindent 2 }}
{{- range until (int .values.count) }}
{{- $id := add $.firstId . }}
---
apiVersion: v1
kind: Service
metadata: {{- include "ottla.metadata" (list $.root (printf "-node-%d" $id)) | nindent 2 }}
  {{- /* During a rollback to the first chart, the pods that are not replaced yet still advertise it. */}}
  annotations: {helm.sh/resource-policy: keep}
spec: {{- include "ottla.nodeService" (list $ (merge (dict "statefulset.kubernetes.io/pod-name" (printf "%s-%d" $.name $id)) $.selector)) | nindent 2 }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- $metadata | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- toYaml .selector | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- $metadata | nindent 2 }}
  {{- /* Kubernetes rewrites the claim's own size, for example 1024Gi as 1Ti. */}}
  annotations: {ottla/storage-size: {{ quote .values.storage.size }}{{ with .journalSize }}, ottla/journal-size: {{ quote . }}{{ end }}}
spec:
  replicas: {{ .values.count }}
  ordinals: {start: {{ .firstId }}}
  serviceName: {{ .name }}
  {{- /* No controller is ready alone. Updates still go one pod at a time. */}}
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  {{- /* Clients must reach a new pod before the next one hands its leaderships over. */}}
  minReadySeconds: {{ add (sub .root.Values.minReadySeconds (.stopDelaySeconds | default 0)) (eq .root.plan.addressing "pod" | ternary .root.Values.dnsCacheSeconds 0) }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- toYaml .selector | nindent 6 }}
  template: {{- include "ottla.nodePod" . | nindent 4 }}
  volumeClaimTemplates:
    {{- include "ottla.claim" (list "data" .values.storage) | nindent 4 }}
    {{- if .journalSize }}{{ include "ottla.claim" (list "journal" .values.journal) | nindent 4 }}{{ end }}
{{- end }}

{{/* Takes (list NAME STORAGE). */}}
{{- define "ottla.claim" -}}
- metadata: {name: {{ first . }}}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with (last .).className }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests: {storage: {{ quote (last .).size }}}
{{- end }}

{{/* Takes (list NODES SELECTOR). Nodes have to find each other to become ready. */}}
{{- define "ottla.nodeService" -}}
publishNotReadyAddresses: true
selector: {{- toYaml (last .) | nindent 2 }}
ports:
  {{- range (first .).listeners }}
  - {name: {{ .portName }}, port: {{ .port }}}
  {{- end }}
{{- end }}
