{{- /* Sets the administrator's password, and applies the declared topics, users, ACLs and quotas, and revokes the users and ACLs that are no longer declared. */ -}}
{{- include "ottla.prepare" . -}}
{{- $job := dict "root" . "name" "provision" "events" "post-install,post-upgrade" "weight" 30 "retries" 4 "access" "planned" "env" list -}}
{{- $steps := list -}}
{{- if .plan.sasl -}}
  {{- $_ := set $job "secret" (include "ottla.adminSecret" .) -}}
  {{- $steps = append $steps (dict "name" "administrator" "args" (list "users" "set-password" .Values.sasl.adminUser "--password-file=/run/ottla-secret/password")) -}}
{{- end -}}
{{- $declared := deepCopy .Values.provisioning -}}
{{- range $index, $user := $declared.users -}}
  {{- $variable := printf "PASSWORD_%d" $index -}}
  {{- $_ := set $job "env" (append $job.env (dict "name" $variable "valueFrom" (dict "secretKeyRef" (merge $user.passwordSecret (dict "key" "password"))))) -}}
  {{- $_ := set (unset $user "passwordSecret") "passwordEnv" $variable -}}
{{- end -}}
{{- if .plan.sasl -}}
  {{- $_ := set $declared "users" (append ($declared.users | default list) (dict "name" .Values.sasl.adminUser)) -}}
{{- end -}}
{{- $record := printf "%s-provisioned" (include "ottla.name" .) -}}
{{- /* Empty lists must be applied too, if there may be something to revoke. */ -}}
{{- if or (values $declared | compact) .Values.acls.enabled (lookup "v1" "ConfigMap" .Release.Namespace $record) -}}
  {{- /* JSON is YAML, and keeps large integers out of the exponent notation. */ -}}
  {{- $_ := set $job "data" (dict "declared.yaml" (toPrettyJson $declared)) -}}
  {{- $steps = append $steps (dict "name" "apply" "args" (list "apply" "-f" "/run/ottla-hook/declared.yaml" "--previous=/run/ottla-previous")) -}}
  {{- $_ := set $job "previous" $record -}}
{{- end -}}
{{- if $steps -}}
  {{- /* Three brokers suffice for the usual replication factors. The retries cover the others. */ -}}
  {{- range until (min 3 .Values.brokers.count | int) -}}
    {{- $address := printf "--address=%s:19092" (include "ottla.host" (list $ "broker" (add1 .))) -}}
    {{- $steps = prepend $steps (dict "name" (printf "wait-for-%d" (add1 .)) "args" (list "healthcheck" $address "--wait=240000")) -}}
  {{- end -}}
{{ include "ottla.job" (set $job "steps" $steps) }}
---
{{- /* This hook follows the job, so the job reads the last lists that were applied in full. That needs no lookup, and works under Argo CD. */}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ottla.metadata" (list . $record) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $job.events }}
    helm.sh/hook-weight: {{ add1 $job.weight | quote }}
    helm.sh/hook-delete-policy: before-hook-creation
data: {{- toYaml $job.data | nindent 2 }}
{{- end }}
