{{/* Takes (list ROOT NAME EVENTS WEIGHT). A hook that failed stays, for its log. */}}
{{- define "ottla.hookMetadata" -}}
{{ include "ottla.metadata" (slice . 0 2) }}
annotations:
  helm.sh/hook: {{ index . 2 }}
  helm.sh/hook-weight: {{ quote (last .) }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/*
A hook that runs `ottla` commands in order. Takes a dict:
  root, name, events, weight, retries
  steps   the containers, each with name and args
  access  "running" or "planned": the settings with which it connects. Without it, the hook has no credentials.
  env     more variables
  data    files in /run/ottla-hook. With dataIsEnv, they are the defaults of variables too.
  secret  a Secret to mount at /run/ottla-secret
  previous  a ConfigMap to mount at /run/ottla-previous, which is empty if there is none
*/}}
{{- define "ottla.job" -}}
{{- $root := .root -}}
{{- $name := printf "%s-%s" (include "ottla.name" $root) .name -}}
{{- $values := get $root.Values (printf "%ss" $root.plan.voters.role) -}}
{{- $values = set (omit $values "resources") "resources" $root.Values.controllers.resources -}}
{{- $usesAdmin := and .access $root.plan.hasAuthority -}}
{{- $clientSecret := and .access $root.Values.doctor.clientSecret -}}
{{- if and (eq (toString .access) "running") $root.running.isVisible -}}
  {{- $usesAdmin = $root.running.hasAdminListener -}}
  {{- $clientSecret = and (or $root.running.securesClusterListener (contains "PROTOCOL_MAP" (toJson $root.Values.extraEnv))) $clientSecret -}}
{{- end -}}
{{- $mounts := dict "ottla-hook" "/run/ottla-hook" -}}
{{- $env := dict "OTTLA_BOOTSTRAP_SERVER" (printf "%s:%d" (include "ottla.bootstrapHost" $root) (empty $usesAdmin | ternary 9092 19093)) -}}
{{- if $usesAdmin -}}
  {{- $mounts = merge $mounts (dict "ottla-run" "/run/ottla" "ottla-trust" "/run/ottla-trust") -}}
  {{- $_ := set $env "OTTLA_COMMAND_CONFIG" "/run/ottla-hook/admin.properties" -}}
{{- else if $clientSecret -}}
  {{- $_ := set $mounts "client" "/etc/ottla/client" -}}
  {{- $_ := set $env "OTTLA_COMMAND_CONFIG" "/etc/ottla/client/client.properties" -}}
{{- end -}}
{{- if .secret }}{{ $_ := set $mounts "ottla-secret" "/run/ottla-secret" }}{{ end }}
{{- if .previous }}{{ $_ := set $mounts "ottla-previous" "/run/ottla-previous" }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ottla.hookMetadata" (list $root $name .events (sub .weight 1)) | nindent 2 }}
data:
  admin.properties: |
    security.protocol=SSL
    ssl.keystore.type=PEM
    ssl.keystore.location=/run/ottla/identity.pem
    ssl.truststore.type=PEM
    ssl.truststore.location=/run/ottla-trust/ca.pem
  {{- with .data }}{{ toYaml . | nindent 2 }}{{ end }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "ottla.hookMetadata" (list $root $name .events .weight) | nindent 2 }}
spec:
  backoffLimit: {{ .retries }}
  template:
    metadata:
      labels: {{- include "ottla.labels" (list $root) | nindent 8 }}
    spec:
      {{- include "ottla.pod" (list $root $values) | nindent 6 }}
      {{- with $values.affinity.nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      restartPolicy: Never
      {{- if or $usesAdmin (rest .steps) }}
      initContainers:
      {{- end }}
        {{- if $usesAdmin }}
        - {{- include "ottla.issueCertificate" (list $root $values) | nindent 10 }}
            - --days=30
            - --name={{ include "ottla.name" $root }}-hooks
        {{- end }}
      {{- range .steps }}
      {{- if eq .name (last $.steps).name }}
      containers:
      {{- end }}
        - name: {{ .name }}
          args: {{ toJson .args }}
          {{- include "ottla.container" (list $root $values) | nindent 10 }}
          {{- if $.dataIsEnv }}
          envFrom: [{configMapRef: {name: {{ $name }}}}]
          {{- end }}
          env:
            {{- range $variable, $value := $env }}
            - {name: {{ $variable }}, value: {{ quote $value }}}
            {{- end }}
            {{- with $.env }}{{ toYaml . | nindent 12 }}{{ end }}
          volumeMounts:
            {{- range $volume, $path := $mounts }}
            - {name: {{ $volume }}, mountPath: {{ $path }}, readOnly: true}
            {{- end }}
      {{- end }}
      volumes:
        - {name: ottla-hook, configMap: {name: {{ $name }}}}
        {{- if $usesAdmin }}
        - {name: ottla-run, emptyDir: {medium: Memory}}
        {{- include "ottla.authorityVolumes" $root | nindent 8 }}
        {{- else if $clientSecret }}
        - {name: client, secret: {secretName: {{ quote $clientSecret }}}}
        {{- end }}
        {{- with .previous }}
        - {name: ottla-previous, configMap: {name: {{ . }}, optional: true}}
        {{- end }}
        {{- with .secret }}
        - {name: ottla-secret, secret: {secretName: {{ quote . }}}}
        {{- end }}
{{- end }}
