{{- /* Sets the administrator's password, and applies the declared topics, users, ACLs and quotas. */ -}}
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
{{- if values $declared | compact -}}
  {{- /* JSON is YAML, and keeps large integers out of the exponent notation. */ -}}
  {{- $_ := set $job "data" (dict "declared.yaml" (toPrettyJson $declared)) -}}
  {{- $steps = append $steps (dict "name" "apply" "args" (list "apply" "-f" "/run/ottla-hook/declared.yaml")) -}}
{{- end -}}
{{- if $steps -}}
  {{- /* Three brokers suffice for the usual replication factors. The retries cover the others. */ -}}
  {{- range until (min 3 .Values.brokers.count | int) -}}
    {{- $address := printf "--address=%s:19092" (include "ottla.host" (list $ "broker" (add1 .))) -}}
    {{- $steps = prepend $steps (dict "name" (printf "wait-for-%d" (add1 .)) "args" (list "healthcheck" $address "--wait=240000")) -}}
  {{- end -}}
{{ include "ottla.job" (set $job "steps" $steps) }}
{{- end }}
