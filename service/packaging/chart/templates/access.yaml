{{- /* The fields of a container that runs coordctl as the administrator, with coord.adminFiles at /etc/coord. */ -}}
{{- define "coord.asAdmin" -}}
{{- $auth := .Values.auth -}}
{{- if not (include "coord.authSecret" .) -}}
  {{- fail "an issuer's url or auth.rights needs auth.secret: without access control, neither has an effect" -}}
{{- end -}}
{{- if and $auth.secret (not $auth.certificate) (get (include "coord.settings" . | fromJson) "tls-client-certs" | lower | eq "required") -}}
  {{- fail "with settings.tls-client-certs: required, an issuer's url or auth.rights needs auth.certificate: a Secret with a client's tls.crt and tls.key" -}}
{{- end -}}
{{ include "coord.container" . }}
resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 256Mi}}
command: [coordctl, --endpoints, "{{ include "coord.host" . }}:4701", --timeout, 1m]
env:
{{- if not $auth.secret }}
  - {name: COORDCTL_LOGIN, value: /etc/coord/root.pem}
{{- else }}
  - {name: COORDCTL_USER, value: {{ quote $auth.admin }}}
  - {name: COORDCTL_PASSWORD_FILE, value: /etc/coord/password}
  {{- if include "coord.tlsSecret" . }}
  - {name: COORDCTL_TLS_CA, value: /etc/coord/ca.crt}
  {{- end }}
  {{- if $auth.certificate }}
  - {name: COORDCTL_TLS_CERT, value: /etc/coord/tls.crt}
  - {name: COORDCTL_TLS_KEY, value: /etc/coord/tls.key}
  {{- end }}
{{- end }}
{{- end -}}

{{- /* The item of coord.authSecret with which Jobs log in as the administrator. */ -}}
{{- define "coord.adminItem" }}{{ ternary "{key: root.pem, path: root.pem}" "{key: password, path: password}" (empty .Values.auth.secret) }}{{ end -}}

{{- /* A volume. Further sources may follow. */ -}}
{{- define "coord.adminFiles" -}}
- name: files
  projected:
    defaultMode: 0440
    sources:
      - secret: {name: {{ include "coord.authSecret" . | quote }}, items: [{{ include "coord.adminItem" . }}]}
      {{- with include "coord.tlsSecret" . }}
      - secret: {name: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}
      {{- end }}
      {{- with .Values.auth.certificate }}
      - secret: {name: {{ quote . }}, items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]}
      {{- end }}
{{- end -}}

{{- define "coord.applyRights" -}}
{{- $auth := .Values.auth -}}
metadata:
  {{- include "coord.podMetadata" (list . "rights") | nindent 2 }}
spec:
  {{- include "coord.pod" . | nindent 2 }}
  restartPolicy: OnFailure
  containers:
    - name: apply
      {{- include "coord.asAdmin" . | nindent 6 }}
      args: [auth, apply, /etc/coord/rights.yaml{{ if $auth.prune }}, --prune{{ end }}]
      volumeMounts: [{name: files, mountPath: /etc/coord}]
  volumes:
    {{- include "coord.adminFiles" . | nindent 4 }}
          - configMap: {name: {{ include "coord.name" . }}{{ include "coord.rightsSuffix" . }}}
{{- end -}}

{{- /* Named by its content, so that no Job gets an earlier file from the kubelet's cache. */ -}}
{{- define "coord.rightsSuffix" }}-rights-{{ sha256sum .Values.auth.rights | trunc 8 }}{{ end -}}

{{- $texts := dict -}}
{{- range $path, $file := include "coord.trust" . | fromJson -}}
  {{- if kindIs "string" $file }}{{ $texts = set $texts $path $file }}{{ end -}}
{{- end -}}
{{- if $texts }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coord.metadata" (list . "-trust") | nindent 2 }}
data: {{ toJson $texts }}
{{- end }}

{{- $auth := .Values.auth }}
{{- if $auth.rights }}
{{- $file := fromYaml $auth.rights }}
{{- with $file.Error }}
  {{- fail (printf "auth.rights must be the text of a file, as --set-file passes it: %s" .) }}
{{- end }}
{{- $backs := or .Values.backup.schedule (.Values.backup.archive | default dict).volume }}
{{- range compact (list $auth.admin (and $backs "backup")) }}
  {{- if and $auth.prune (not (hasKey ($file.users | default dict) .)) }}
    {{- fail (printf "with auth.prune, auth.rights must list the user %s, which the chart needs" .) }}
  {{- end }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coord.metadata" (list . (include "coord.rightsSuffix" .)) | nindent 2 }}
data: {rights.yaml: {{ quote $auth.rights }}}
---
{{- /* Not a hook, and renamed by each upgrade, like the Job in backup.yaml. */}}
{{- $pod := include "coord.applyRights" . }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coord.metadata" (list . (print $pod .Release.Revision | sha256sum | trunc 8 | print "-rights-")) | nindent 2 }}
spec:
  backoffLimit: 30
  template:
    {{- $pod | nindent 4 }}
{{- end }}
