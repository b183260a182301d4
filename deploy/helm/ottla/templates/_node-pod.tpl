{{/* A node's pod. Takes the dict of "ottla.nodes". Nothing in it depends on the number of brokers, so scaling restarts nobody. */}}
{{- define "ottla.nodePod" -}}
{{- $root := .root -}}
{{- $isBroker := eq .role "broker" -}}
{{- $container := include "ottla.container" (list $root .values) -}}
{{- $config := printf "--config=/etc/ottla/config/%s.properties" (ternary "$(OTTLA_NODE_ID)" "node" $root.Values.combined) -}}
{{- $secrets := dict -}}
{{- if and $isBroker $root.plan.tls }}{{ $_ := set $secrets "ottla-tls" (include "ottla.tlsSecret" $root) }}{{ end -}}
{{- with and $isBroker $root.Values.tieredStorage.existingSecret }}{{ $_ := set $secrets "ottla-tier" . }}{{ end -}}
{{- $_ := set . "secrets" $secrets -}}
metadata:
  labels: {{- include "ottla.labels" (list $root .selector .values.podLabels) | nindent 4 }}
  annotations: {{- merge (dict "checksum/config" (sha256sum .properties)) .values.podAnnotations | toYaml | nindent 4 }}
spec:
  {{- include "ottla.pod" (list $root .values) | nindent 2 }}
  {{- with .values.serviceAccountName | default (include "ottla.serviceAccount" $root) }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  terminationGracePeriodSeconds: {{ .graceSeconds }}
  {{- include "ottla.placement" . | nindent 2 }}
  initContainers:
    {{- if $root.plan.hasAuthority }}
    {{- $node := list $root .role "$(OTTLA_NODE_ID)" }}
    - {{- include "ottla.issueCertificate" (list $root .values) | nindent 6 }}
        - --days=3650
        - --node=$(OTTLA_NODE_ID)
        - --host={{ include "ottla.podHost" $node }}
        - --host={{ include "ottla.serviceHost" $node }}
        - --host={{ include "ottla.bootstrapHost" $root }}
      env: {{- include "ottla.nodeId" . | nindent 8 }}
    {{- end }}
    {{- if $root.Values.rack.enabled }}
    - name: rack
      args: [config, kubernetes-rack, --node=$(NODE), --label={{ $root.Values.rack.nodeLabel }}, --credentials=/run/ottla-api, --out=/run/ottla/rack]
      {{- $container | nindent 6 }}
      env:
        - {name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        {{- if not $isBroker }}
        {{- /* A controller's rack only informs the doctor. Older images would reject the flag, but ignore the variable. */}}
        - {name: OTTLA_RACK_OPTIONAL, value: "true"}
        {{- end }}
      volumeMounts:
        - {name: ottla-run, mountPath: /run/ottla}
        - {name: ottla-api, mountPath: /run/ottla-api, readOnly: true}
    {{- end }}
    - name: format
      args: [format, {{ $config }}, --cluster-id={{ $root.plan.clusterId }}, --ignore-formatted]
      {{- $container | nindent 6 }}
      volumeMounts: {{- include "ottla.nodeMounts" . | nindent 8 }}
      env: {{- include "ottla.nodeEnv" . | nindent 8 }}
        {{- if has "controller" .roles }}
        {{- /* Once the quorum exists, a blank volume is a lost one, and must not start another quorum. */}}
        - name: OTTLA_NO_INITIAL_CONTROLLERS
          valueFrom:
            configMapKeyRef: {name: {{ include "ottla.founded" $root }}, key: founded, optional: true}
        {{- end }}
  containers:
    - name: ottla
      args: [server, {{ $config }}]
      {{- $container | nindent 6 }}
      volumeMounts: {{- include "ottla.nodeMounts" . | nindent 8 }}
      env: {{- include "ottla.nodeEnv" . | nindent 8 }}
      {{- with .stopDelaySeconds }}
      lifecycle: {preStop: {sleep: {seconds: {{ . }}}}}
      {{- end }}
      ports:
        {{- range .listeners }}
        - {name: {{ .portName }}, containerPort: {{ .port }}}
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
    - {name: config, configMap: {name: {{ .name }}}}
    - {name: ottla-run, emptyDir: {medium: Memory}}
    {{- if $root.plan.hasAuthority }}{{ include "ottla.authorityVolumes" $root | nindent 4 }}{{ end }}
    {{- range $volume, $secret := $secrets }}
    - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}}}
    {{- end }}
    {{- if $root.Values.rack.enabled }}
    - name: ottla-api
      projected:
        sources:
          - serviceAccountToken: {path: token}
          - configMap: {name: kube-root-ca.crt}
    {{- end }}
    {{- with $root.Values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}

{{- define "ottla.placement" -}}
affinity:
  {{- with .values.affinity }}{{ toYaml . | nindent 2 }}{{ end }}
  {{- if not (hasKey .values.affinity "podAntiAffinity") }}
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- toYaml .selector | nindent 14 }}
  {{- end }}
topologySpreadConstraints:
  {{- with .values.topologySpreadConstraints }}{{ toYaml . | nindent 2 }}{{ else }}
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- toYaml .selector | nindent 8 }}
  {{- end }}
{{- end }}

{{- define "ottla.nodeId" -}}
- name: OTTLA_NODE_ID
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
{{- end }}

{{- define "ottla.nodeEnv" -}}
{{ include "ottla.nodeId" . }}
{{- if eq .role "broker" }}
{{- $host := include "ottla.host" (list .root "broker" "$(OTTLA_NODE_ID)") }}
{{- $external := include "ottla.advertisedAddress" .root | replace "{id}" "$(OTTLA_NODE_ID)" }}
{{- $advertised := list }}
{{- range include "ottla.listeners" (list .root "broker") | fromYamlArray }}
{{- $advertised = append $advertised (printf "%s://%s" .name (eq .name "EXTERNAL" | ternary $external (printf "%s:%v" $host .port))) }}
{{- end }}
- name: OTTLA_ADVERTISED_LISTENERS
  value: {{ join "," $advertised }}
{{- end }}
- name: OTTLA_BROKER_RACK
  {{- if .root.Values.rack.enabled }}
  value: ${chart:/run/ottla:rack}
  {{- else }}
  {{- /* Empty, and so no rack, where Kubernetes does not copy the node's zone to its pods. */}}
  valueFrom:
    fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
  {{- end }}
{{- $request := toString ((.values.resources).requests).memory }}
{{- $isStated := or (contains "ottla.memory.limit.bytes=" .properties) (contains "OTTLA_OTTLA_MEMORY_LIMIT_BYTES" (toJson .root.Values.extraEnv)) }}
{{- /* Kubernetes accepts 512m, which is half a byte. The node would not start with it. */}}
{{- $isTiny := regexMatch "^(0+[A-Za-z]*|[0-9]{1,6}m?)$" $request }}
{{- if and ((.values.resources).requests).memory (not (or $isTiny ((.values.resources).limits).memory $isStated)) }}
{{- /* The kubelet first evicts pods that exceed their request. Older images warn of the variable, and ignore it. */}}
- name: OTTLA_OTTLA_MEMORY_LIMIT_BYTES
  valueFrom:
    resourceFieldRef: {resource: requests.memory, divisor: "1"}
{{- end }}
{{- with .root.Values.extraEnv }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}

{{- define "ottla.nodeMounts" -}}
- {name: data, mountPath: /var/lib/ottla}
{{- if .journalSize }}
- {name: journal, mountPath: /var/lib/ottla-journal}
{{- end }}
- {name: config, mountPath: /etc/ottla/config, readOnly: true}
- {name: ottla-run, mountPath: /run/ottla, readOnly: true}
{{- if .root.plan.hasAuthority }}
- {name: ottla-trust, mountPath: /run/ottla-trust, readOnly: true}
{{- end }}
{{- range $volume, $_ := .secrets }}
- {name: {{ $volume }}, mountPath: /run/{{ $volume }}, readOnly: true}
{{- end }}
{{- with .root.Values.extraVolumeMounts }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}
