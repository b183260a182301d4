{{/* The nodes of one role: their ConfigMap, headless Service, disruption budget and StatefulSet. */}}

{{/* Takes a dict: root, role, values, firstId, graceSeconds, and the role's own keys, ports, env and formatEnv. */}}
{{- define "ottla.nodes" -}}
{{- $name := printf "%s-%s" (include "ottla.name" .root) .role -}}
{{- $labels := include "ottla.nodeLabels" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
data:
  node.properties: | {{- include "ottla.properties" . | trim | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  {{- /* Nodes have to find each other to become ready. */}}
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports:
    {{- range $port, $number := .ports }}
    - {name: {{ $port }}, port: {{ $number }}}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $labels | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: {{ .values.count }}
  ordinals: {start: {{ .firstId }}}
  serviceName: {{ $name }}
  {{- /* No controller is ready alone. Updates still go one pod at a time. */}}
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template: {{- include "ottla.nodePod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .values.storage.size }}}
{{- end }}

{{- define "ottla.nodeLabels" -}}
{{ include "ottla.labels" .root }}
app.kubernetes.io/component: {{ .role }}
{{- end }}

{{/* Nothing in it depends on the number of brokers, so scaling restarts nobody. */}}
{{- define "ottla.nodePod" -}}
{{- $labels := include "ottla.nodeLabels" . -}}
metadata:
  labels: {{- merge (fromYaml $labels) (.values.podLabels | default dict) | toYaml | nindent 4 }}
  annotations: {{- merge (dict "checksum/config" (include "ottla.properties" . | sha256sum)) .values.podAnnotations | toYaml | nindent 4 }}
spec:
  {{- include "ottla.pod" (list .root .values) | nindent 2 }}
  {{- with .values.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  terminationGracePeriodSeconds: {{ .graceSeconds }}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels: {{- $labels | nindent 16 }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- $labels | nindent 10 }}
  initContainers:
    - name: format
      args: [format, --config=/etc/ottla/config/node.properties, --cluster-id={{ include "ottla.clusterId" .root }}, --ignore-formatted]
      {{- include "ottla.nodeContainer" (list . (concat .env .formatEnv)) | nindent 6 }}
  containers:
    - name: ottla
      args: [server, --config=/etc/ottla/config/node.properties]
      {{- include "ottla.nodeContainer" (list . .env) | nindent 6 }}
      ports:
        {{- range $port, $number := .ports }}
        - {name: {{ $port }}, containerPort: {{ $number }}}
        {{- end }}
      {{- /* The internal port answers these without TLS or login, and /livez also while logs are recovered. */}}
      readinessProbe:
        httpGet: {path: /readyz, port: internal}
        periodSeconds: 3
        timeoutSeconds: 3
      livenessProbe:
        httpGet: {path: /livez, port: internal}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 12
  volumes:
    - name: config
      configMap: {name: {{ include "ottla.name" .root }}-{{ .role }}}
    {{- with .root.Values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{/* Takes (list WHAT_OTTLA_NODES_TAKES VARIABLES). */}}
{{- define "ottla.nodeContainer" -}}
{{- $root := (first .).root -}}
{{ include "ottla.container" (list $root (first .).values) }}
env:
  - name: OTTLA_NODE_ID
    valueFrom:
      fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
  {{- with concat (last .) $root.Values.extraEnv }}{{ toYaml . | nindent 2 }}{{ end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/ottla}
  - {name: config, mountPath: /etc/ottla/config, readOnly: true}
  {{- with $root.Values.extraVolumeMounts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
