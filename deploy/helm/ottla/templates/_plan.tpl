{{/*
Decides once for all templates what follows from the values and from the running release. Sets .running and .plan.
Every template begins with it.
*/}}
{{- define "ottla.prepare" -}}
{{- if not .plan -}}
  {{- include "ottla.addDefaults" . -}}
  {{- $_ := set . "running" (include "ottla.running" . | fromJson) -}}
  {{- $_ := set . "plan" (include "ottla.plan" . | fromJson) -}}
  {{- include "ottla.checkValues" . -}}
  {{- include "ottla.checkChange" . -}}
{{- end -}}
{{- end }}

{{/*
With --reuse-values, Helm uses the previous chart's defaults in place of this chart's. This adds the missing ones.
Templates cannot read values.yaml, so defaults.yaml links to it.
*/}}
{{- define "ottla.addDefaults" -}}
{{- if not .Values.hasDefaults -}}
  {{- $defaults := .Files.Get "defaults.yaml" | fromYaml -}}
  {{- if not $defaults.image }}{{ fail "the chart has no defaults.yaml: copy values.yaml to it, or use --reset-then-reuse-values" }}{{ end -}}
  {{- /* A key that is missing from config was removed on purpose. */ -}}
  {{- range $key, $default := omit $defaults "config" -}}
    {{- $given := get $.Values $key -}}
    {{- if not (hasKey $.Values $key) -}}
      {{- $_ := set $.Values $key $default -}}
    {{- else if kindIs "map" $given -}}
      {{- range $field, $value := $default -}}
        {{- if and (not (hasKey $given $field)) (ne $field "resources") }}{{ $_ := set $given $field $value }}{{ end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* What Kubernetes has of this release. `helm template` and Argo CD cannot look, and get isVisible=false. */}}
{{- define "ottla.running" -}}
{{- $space := .Release.Namespace -}}
{{- $running := (lookup "v1" "ConfigMap" $space (include "ottla.stateName" .)).data | default dict -}}
{{- $_ := set $running "isVisible" (hasKey (lookup "apps/v1" "StatefulSet" $space "") "items") -}}
{{- $name := $running.name | default .Release.Name -}}
{{- range $role := list "controller" "broker" -}}
  {{- $set := lookup "apps/v1" "StatefulSet" $space (printf "%s-%s" $name $role) -}}
  {{- if and $set (or $running.name (eq (dig "metadata" "labels" "app.kubernetes.io/name" "" $set) "ottla")) -}}
    {{- /* The first chart recorded no state, so its StatefulSets are the only source. */ -}}
    {{- $count := printf "%ss" $role -}}
    {{- $_ := set $running $count (max $set.spec.replicas (get $running $count | default 0)) -}}
    {{- $_ := set $running "name" $name -}}
    {{- $_ := set $running "clusterId" (toJson $set.spec.template.spec.initContainers | regexFind "--cluster-id=[^\"]+" | trimPrefix "--cluster-id=") -}}
    {{- $_ := set $running (printf "%sSize" $role) (dig "metadata" "annotations" "ottla/storage-size" "" $set) -}}
    {{- $_ := set $running (printf "%sJournalSize" $role) (dig "metadata" "annotations" "ottla/journal-size" "" $set) -}}
    {{- if $set.status.readyReplicas }}{{ $_ := set $running "hasQuorum" true }}{{ $_ := set $running (printf "%sIsReady" $role) true }}{{ end -}}
    {{- if lt (int $set.status.updatedReplicas) (int $set.spec.replicas) }}{{ $_ := set $running "isRolling" true }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- with and $running.name (lookup "v1" "ConfigMap" $space (printf "%s-broker" $name)) -}}
  {{- $properties := get .data "node.properties" -}}
  {{- $_ := set $running "hasAdminListener" (contains "ADMIN://" $properties) -}}
  {{- $_ := set $running "securesClusterListener" (regexMatch "(?i)CLUSTER *: *S" $properties) -}}
  {{- /* The state outlives a rollback to the first chart. */ -}}
  {{- if not $running.hasAdminListener }}{{ $_ := set $running "internalTls" "none" }}{{ end -}}
{{- end -}}
{{- toJson $running -}}
{{- end }}

{{- define "ottla.plan" -}}
{{- $values := .Values -}}
{{- $tls := or $values.tls.enabled $values.tls.existingSecret $values.tls.issuerRef | empty | not -}}
{{- $sasl := or $values.sasl.enabled $values.sasl.existingSecret | empty | not -}}
{{- $protocol := printf "%s%s" (ternary "SASL_" "" $sasl) (ternary "SSL" "PLAINTEXT" $tls) -}}
{{- $plan := dict "tls" $tls "sasl" $sasl "protocol" $protocol "protocols" (prepend $values.extraProtocols $protocol | uniq) -}}

{{- /* Without a view of Kubernetes, every rendering must arrive at the same id. */ -}}
{{- $newId := ternary (randAlphaNum 21) (printf "%s/%s" .Release.Namespace (include "ottla.name" .) | sha256sum | trunc 21) .running.isVisible -}}
{{- $_ := set $plan "clusterId" (coalesce $values.clusterId .running.clusterId (printf "%sA" $newId)) -}}

{{- /* Security that is written by hand keeps its meaning. Some of it leaves no room for the chart's own keys. */ -}}
{{- $own := list $values.config $values.controllers.config $values.brokers.config $values.extraEnv | toJson -}}
{{- $conflict := regexFind `"(OTTLA_(LISTENERS|LISTENER_SECURITY_PROTOCOL_MAP|SUPER_USERS|SSL_KEYSTORE_KEY|SSL_TRUSTSTORE_CERTIFICATES)|ssl\.keystore\.key|ssl\.truststore\.certificates)"` $own -}}
{{- $ownInternal := regexFind `(?i)\b(INTERNAL|CONTROLLER) *: *(PLAINTEXT|SSL|SASL)|security.inter.broker.protocol|listener.name.(internal|controller).ssl` $own -}}
{{- $_ := set $plan "conflict" $conflict -}}
{{- $_ := set $plan "ownInternal" $ownInternal -}}
{{- $_ := set $plan "hasOwnProtocols" (regexMatch "(?i)listener.security.protocol.map" $own) -}}

{{- /* The first chart required clusterId, so a release without it is never one of that chart. */ -}}
{{- $mayGenerate := or .running.isVisible (not $values.clusterId) -}}
{{- $stage := $values.internalTls.stage -}}
{{- if eq $stage "auto" -}}
  {{- /* Either guess could be wrong: `none` leaves a new cluster open, and `require` splits a running one. */ -}}
  {{- if not (or $mayGenerate $conflict $ownInternal) -}}
    {{- fail "internalTls.stage is auto, but `helm template` and Argo CD cannot see the running release: set it to require for a new cluster, or to none for one that was rendered with auto (see \"Argo CD\" in the chart's README)" -}}
  {{- end -}}
  {{- $isNew := and $mayGenerate (not .running.name) (not $conflict) (not $ownInternal) -}}
  {{- $stage = .running.internalTls | default (ternary "require" "none" $isNew) -}}
{{- end -}}
{{- $_ := set $plan "internalTls" $stage -}}
{{- $needsAuthority := or $tls $sasl $values.acls.enabled $values.internalTls.existingSecret (ne $stage "none") -}}
{{- $_ := set $plan "hasAuthority" (or $needsAuthority (and $mayGenerate (not $conflict)) | empty | not) -}}

{{- /* Certificates and keytabs that were made by hand name the pods. */ -}}
{{- $namesPods := or $conflict (regexMatch `(?i)\b(CLUSTER|INTERNAL|CONTROLLER) *: *S|security.inter.broker.protocol` $own) | empty | not -}}
{{- $_ := set $plan "addressing" (eq $values.addressing "auto" | ternary (ternary "pod" "service" $namesPods) $values.addressing) -}}

{{- $voters := ternary (dict "role" "broker" "firstId" 1 "port" 19094) (dict "role" "controller" "firstId" 1001 "port" 19092) $values.combined -}}
{{- $_ := set $plan "voters" $voters -}}
{{- toJson $plan -}}
{{- end }}
