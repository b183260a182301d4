{{/* What the pods of nodes and hooks have in common. */}}

{{/* Fields of a pod. Takes (list ROOT VALUES_OF_A_ROLE). */}}
{{- define "ottla.pod" -}}
automountServiceAccountToken: false
{{- /* A Service named ottla would set variables that look like configuration keys. */}}
enableServiceLinks: false
securityContext: {{- toYaml (first .).Values.podSecurityContext | nindent 2 }}
{{- with (last .).priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with (first .).Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with (last .).nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with (last .).tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Fields of a container. Takes the same. */}}
{{- define "ottla.container" -}}
{{- $image := (first .).Values.image -}}
image: "{{ $image.repository }}:{{ coalesce (last .).imageTag $image.tag (first .).Chart.AppVersion }}"
imagePullPolicy: {{ $image.pullPolicy }}
resources: {{- toYaml (last .).resources | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{- toYaml (first .).Values.securityContext | nindent 2 }}
{{- end }}

{{/* The init container that issues a pod's certificate. No other container sees the CA's key. Takes the same, and ends within args. */}}
{{- define "ottla.issueCertificate" -}}
name: certificate
{{ include "ottla.container" . }}
volumeMounts:
  - {name: ottla-run, mountPath: /run/ottla}
  - {name: ottla-authority, mountPath: /run/ottla-authority, readOnly: true}
args:
  - certificates
  - issue
  - --authority=/run/ottla-authority
  - --out=/run/ottla/identity.pem
{{- end }}

{{- define "ottla.authorityVolumes" -}}
{{- $secret := include "ottla.authoritySecret" . | quote -}}
- name: ottla-authority
  secret: {secretName: {{ $secret }}, items: [{key: tls.crt, path: ca.pem}, {key: tls.key, path: ca.key}]}
- name: ottla-trust
  secret: {secretName: {{ $secret }}, items: [{key: tls.crt, path: ca.pem}]}
{{- end }}
