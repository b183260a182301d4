{{- /* Services for clients: one to bootstrap from inside Kubernetes, and one for each broker. */ -}}
{{- include "ottla.prepare" . -}}
{{- $name := include "ottla.name" . -}}
{{- $service := .Values.brokers.service -}}
apiVersion: v1
kind: Service
metadata: {{- include "ottla.metadata" (list . (include "ottla.name" .)) | nindent 2 }}
spec:
  selector: {{- include "ottla.selector" . | nindent 4 }}
    app.kubernetes.io/component: broker
  ports:
    {{- /* A named port leads only to the pods that have it, which matters while a listener is rolled out. */}}
    {{- range include "ottla.listeners" (list . "broker") | fromYamlArray }}
    {{- if not (has .name (list "EXTERNAL" "INTERNAL")) }}
    - {name: {{ .portName }}, port: {{ .port }}, targetPort: {{ .portName }}}
    {{- end }}
    {{- end }}
{{- range $index := until (int .Values.brokers.count) }}
{{- $id := add1 $index | toString }}
{{- $port := include "ottla.advertisedAddress" $ | replace "{id}" $id | splitList ":" | last }}
{{- if gt (int $port) 65535 }}{{ fail (printf "brokers.advertisedAddress gives broker %s the port %s, which is above 65535: put {id} into the host" $id $port) }}{{ end }}
{{- if and (eq $service.type "NodePort") $index (not (contains "{id}" (include "ottla.advertisedAddress" $ | splitList ":" | last))) }}
{{- fail (printf "brokers.advertisedAddress gives all brokers the node port %s: put {id} into the port, as in 3100{id}" $port) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "ottla.metadata" (list $ (printf "-broker-%s" $id)) | nindent 2 }}
  {{- with $service.annotations }}
  annotations: {{ toJson . | replace "{id}" $id }}
  {{- end }}
spec:
  type: {{ $service.type }}
  {{- /* A broker may lead partitions while others of its replicas still catch up, and while it stops. */}}
  publishNotReadyAddresses: true
  selector: {{- include "ottla.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-broker-{{ $id }}
  ports:
    - name: external
      port: {{ $port }}
      targetPort: external
      {{- if eq $service.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
