{{/* Rejects values that contradict each other. values.schema.json checks each value by itself. */}}
{{- define "ottla.checkValues" -}}
{{- $values := .Values -}}
{{- $brokers := int $values.brokers.count -}}
{{- if not (regexMatch "^[A-Za-z0-9._-]{1,64}$" .plan.clusterId) -}}
  {{- fail (printf "clusterId %q is not 1 to 64 letters, digits, dots, dashes and underscores: make one with `ottla random-cluster-id`" .plan.clusterId) -}}
{{- end -}}
{{- $factor := int (coalesce (get $values.controllers.config "default.replication.factor") (get $values.config "default.replication.factor")) -}}
{{- if gt $factor $brokers -}}
  {{- fail (printf "default.replication.factor is %d and brokers.count is %d: lower the first in config, or add brokers" $factor $brokers) -}}
{{- end -}}
{{- if and $values.combined (gt (int $values.controllers.count) $brokers) -}}
  {{- fail (printf "with combined, the first %v brokers are the controllers, but brokers.count is %d: raise it" $values.controllers.count $brokers) -}}
{{- end -}}
{{- if and .plan.conflict .plan.hasAuthority -}}
  {{- fail (printf "%s would override the keys of tls, sasl, acls and internalTls: set it in config, and give a store the prefix listener.name.NAME." .plan.conflict) -}}
{{- end -}}
{{- if and .plan.ownInternal (ne .plan.internalTls "none") -}}
  {{- fail (printf "config secures the internal port with %q, and internalTls.stage is %s: remove one of them" .plan.ownInternal .plan.internalTls) -}}
{{- end -}}
{{- if and .plan.tls (or (hasKey $values.config "ssl.keystore.location") (hasKey $values.brokers.config "ssl.keystore.location")) -}}
  {{- fail "tls supplies the key store: remove ssl.keystore.location from config, or give it the prefix listener.name.NAME." -}}
{{- end -}}
{{- if and $values.tls.existingSecret $values.tls.issuerRef }}{{ fail "set either tls.existingSecret or tls.issuerRef, not both" }}{{ end -}}
{{- range $values.extraProtocols -}}
  {{- if and (hasSuffix "SSL" .) (not $.plan.tls) }}{{ fail (printf "extraProtocols has %s: set tls.enabled too" .) }}{{ end -}}
  {{- if and (hasPrefix "SASL" .) (not $.plan.sasl) }}{{ fail (printf "extraProtocols has %s: set sasl.enabled too" .) }}{{ end -}}
{{- end -}}
{{- if and $values.acls.enabled (not .plan.sasl) (not .plan.hasOwnProtocols) -}}
  {{- fail "with acls.enabled alone, every client would be anonymous and denied: set sasl.enabled too" -}}
{{- end -}}
{{- range $values.provisioning.users -}}
  {{- if and $.plan.sasl (eq .name $values.sasl.adminUser) }}{{ fail (printf "provisioning.users has the administrator %q: use sasl.existingSecret for that password" .name) }}{{ end -}}
{{- end -}}
{{- with $values.tieredStorage -}}
  {{- if and (not .url) (or .region .endpoint .existingSecret .instanceCredentials) }}{{ fail "tieredStorage.url is missing: name a bucket, as in s3://BUCKET/PREFIX" }}{{ end -}}
  {{- if and .url (not $.running.isVisible) (not $values.clusterId) -}}
    {{- fail "tieredStorage needs a unique cluster id, which `helm template` cannot keep: set clusterId" -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* Rejects changes that the running release would not survive. */}}
{{- define "ottla.checkChange" -}}
{{- if .running.name -}}
  {{- range list
    (list "the name from nameOverride and fullnameOverride" .running.name (include "ottla.name" .))
    (list "clusterId" .running.clusterId .plan.clusterId)
    (list "combined" (.running.combined | default false) .Values.combined)
    (list "controllers.count" (.running.controllers | default .Values.controllers.count) .Values.controllers.count) -}}
    {{- if ne (toString (index . 1)) (toString (last .)) -}}
      {{- fail (printf "%s cannot change from %v to %v: restore it. To start a new cluster instead, see \"Uninstall\" in the chart's README" (first .) (index . 1) (last .)) -}}
    {{- end -}}
  {{- end -}}
  {{- if and .Release.IsInstall (lt (int .Values.brokers.count) (int .running.brokers)) -}}
    {{- fail (printf "the kept volumes belong to %v brokers: install with that brokers.count, and lower it with an upgrade" .running.brokers) -}}
  {{- end -}}
  {{- range $role := list "controller" "broker" -}}
    {{- $size := get $.running (printf "%sSize" $role) -}}
    {{- if and $size (ne $size (get $.Values (printf "%ss" $role)).storage.size) -}}
      {{- fail (printf "%ss.storage.size is %s in the StatefulSet, which cannot change: see \"Grow the volumes\" in the chart's README" $role $size) -}}
    {{- end -}}
  {{- end -}}
  {{- if and (hasKey .running "brokerJournalSize") (ne (toString .running.brokerJournalSize) ((.Values.brokers.journal).size | default "")) -}}
    {{- fail (printf "brokers.journal.size is %q in the StatefulSet, which cannot change: see \"A volume for the journal\" in the chart's README" .running.brokerJournalSize) -}}
  {{- end -}}
  {{- $from := .running.internalTls | default "none" -}}
  {{- if and .Release.IsUpgrade .running.hasQuorum (has $from (list "dial" "require")) -}}
    {{- $secret := .running.authoritySecret -}}
    {{- if or (ne $secret (include "ottla.authoritySecret" .)) (not (lookup "v1" "Secret" .Release.Namespace $secret)) -}}
      {{- fail (printf "the Secret %s has the CA that the nodes trust: restore it and internalTls.existingSecret, or see \"Between nodes\" in the chart's README" $secret) -}}
    {{- end -}}
  {{- end -}}
  {{- if and .Release.IsUpgrade (ne $from .plan.internalTls) -}}
    {{- $next := get (dict "none" (list "accept") "accept" (list "dial" "none") "dial" (list "require" "accept") "require" (list "dial")) $from -}}
    {{- if not (has .plan.internalTls $next) -}}
      {{- fail (printf "internalTls.stage cannot go from %s to %s, because the nodes would lose contact: upgrade to %s first" $from .plan.internalTls (join " or " $next)) -}}
    {{- end -}}
    {{- if and .running.isRolling (ne .plan.internalTls (toString .running.previousInternalTls)) -}}
      {{- fail (printf "internalTls.stage cannot go on to %s during a rolling restart: wait until all pods are replaced" .plan.internalTls) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}
