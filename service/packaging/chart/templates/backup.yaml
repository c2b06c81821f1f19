{{- /* A container that runs coordctl. Takes the context, its name, a user, its arguments and its volumes. */ -}}
{{- define "coord.coordctl" -}}
{{- $values := .top.Values -}}
{{- $tls := include "coord.tlsSecret" .top -}}
{{- $auth := include "coord.authSecret" .top -}}
- name: {{ .name }}
  {{- include "coord.container" .top | nindent 2 }}
  resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: {{ .memory | default "256Mi" }}}}
  command: [coordctl, --endpoints, "{{ include "coord.host" .top }}:4701", --timeout, {{ .timeout | default "1m" }}]
  args: {{ toJson .args }}
  env:
  {{- if and .admin (not $values.auth.secret) }}
    - {name: COORDCTL_LOGIN, value: /etc/coord/admin/root.pem}
  {{- else }}
    {{- if $tls }}
    - {name: COORDCTL_TLS_CA, value: /etc/coord/tls/ca.crt}
    {{- end }}
    {{- if $values.backup.certificate }}
    - {name: COORDCTL_TLS_CERT, value: /etc/coord/certificate/tls.crt}
    - {name: COORDCTL_TLS_KEY, value: /etc/coord/certificate/tls.key}
    {{- end }}
    {{- if $auth }}
    - {name: COORDCTL_USER, value: {{ ternary $values.auth.admin "backup" .admin | quote }}}
    - {name: COORDCTL_PASSWORD_FILE, value: /etc/coord/{{ ternary "admin" "backup" .admin }}/password}
    {{- end }}
  {{- end }}
  volumeMounts:
    {{- if eq .name "follow" }}
    - {name: scratch, mountPath: /tmp}
    {{- end }}
    {{- if $tls }}
    - {name: tls, mountPath: /etc/coord/tls}
    {{- end }}
    {{- if $values.backup.certificate }}
    - {name: certificate, mountPath: /etc/coord/certificate}
    {{- end }}
    {{- if $auth }}
    - {name: backup, mountPath: /etc/coord/backup}
    {{- end }}
    - {{ ternary "{name: admin, mountPath: /etc/coord/admin}" "{name: backups, mountPath: /backups}" .admin }}
{{- end -}}

{{- /* Of the TLS Secret only the CA: the members' key is as powerful as an administrator's password. */ -}}
{{- define "coord.clientVolumes" -}}
{{- with include "coord.tlsSecret" . }}
- {name: tls, secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}}
{{- end }}
{{- with .Values.backup.certificate }}
- {name: certificate, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
{{- end }}
{{- if include "coord.authSecret" . }}
- {name: backup, secret: {secretName: {{ quote .Values.backup.secret }}, defaultMode: 0440}}
{{- end }}
{{- end -}}

{{- define "coord.backupUser" -}}
metadata:
  {{- include "coord.podMetadata" (list . "backup-user") | nindent 2 }}
spec:
  {{- include "coord.pod" . | nindent 2 }}
  restartPolicy: OnFailure
  {{- $step := dict "top" . "admin" true }}
  initContainers:
    {{- include "coord.coordctl" (merge (dict "name" "role" "args" (list "role" "add" "backup" "--ensure")) $step) | nindent 4 }}
    {{- include "coord.coordctl" (merge (dict "name" "right" "args" (list "role" "allow" "backup" "backup")) $step) | nindent 4 }}
  containers:
    {{- $add := list "user" "add" "backup" "--role" "backup" "--ensure" "--new-password-file" "/etc/coord/backup/password" }}
    {{- include "coord.coordctl" (merge (dict "name" "user" "args" $add) $step) | nindent 4 }}
  volumes:
    - {name: admin, secret: {secretName: {{ include "coord.authSecret" . | quote }}, defaultMode: 0440, items: [{{ include "coord.adminItem" . }}]}}
    {{- include "coord.clientVolumes" . | indent 4 }}
{{- end -}}

{{- $backup := .Values.backup -}}
{{- if ne (empty $backup.schedule) (empty (or $backup.volume $backup.upload)) -}}
  {{- fail "backups need backup.schedule, and backup.volume or backup.upload; otherwise none would be kept" -}}
{{- end -}}
{{- $archive := $backup.archive | default dict -}}
{{- if and $archive.upload (not $archive.volume) -}}
  {{- fail "backup.archive.upload needs backup.archive.volume" -}}
{{- end -}}
{{- if or $backup.schedule $archive.volume -}}
{{- if and (not $backup.certificate) (get (include "coord.settings" . | fromJson) "tls-client-certs" | lower | eq "required") -}}
  {{- fail "with settings.tls-client-certs: required, backups need backup.certificate: a Secret with tls.crt and tls.key of the user `backup`" -}}
{{- end -}}
{{- if and $backup.certificate (has (include "coord.tlsSecret" .) (list "" $backup.certificate)) -}}
  {{- fail "backup.certificate needs tls.secret, and must be another Secret than that" -}}
{{- end -}}
{{- if $archive.volume }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "coord.metadata" (list . "-archive") | nindent 2 }}
spec:
  replicas: 1
  strategy: {type: Recreate} {{- /* a second one would exit, because the folder is locked */}}
  selector:
    matchLabels: { {{- include "coord.labels" . }}, app.kubernetes.io/component: archive}
  template:
    metadata:
      {{- include "coord.podMetadata" (list . "archive") | nindent 6 }}
    spec:
      {{- include "coord.pod" . | nindent 6 }}
      affinity:
        podAntiAffinity: {{- /* the archive is for the loss of the members' nodes */}}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {matchLabels: { {{- include "coord.memberLabels" . -}} }}
      containers:
        {{- $follow := list "snapshot" "follow" (print "/backups/" ($archive.folder | default (include "coord.name" .))) "--keep-for" $archive.keepFor }}
        {{- include "coord.coordctl" (dict "top" . "name" "follow" "admin" false "args" $follow "timeout" "10s" "memory" $archive.memory) | nindent 8 }}
        {{- with $archive.upload }}
        - {{ include "coord.transfer" (list "upload" .) }}
        {{- end }}
      volumes:
        - {{ include "coord.backupsVolume" $archive.volume }}
        - {name: scratch, emptyDir: {}} {{- /* for the state of a replay or an export */}}
        {{- include "coord.clientVolumes" . | indent 8 }}
{{- end }}
{{- if $backup.schedule }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "coord.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 21600 {{- /* a Job that cannot start must not block all later ones */}}
      template:
        metadata:
          {{- include "coord.podMetadata" (list . "backup") | nindent 10 }}
        spec:
          {{- include "coord.pod" . | nindent 10 }}
          restartPolicy: OnFailure
          {{ ternary "containers" "initContainers" (empty $backup.upload) }}:
            {{- $save := list "snapshot" "save" "/backups" "--keep" (int $backup.keep | toString) }}
            {{- include "coord.coordctl" (dict "top" . "name" "save" "admin" false "args" $save) | nindent 12 }}
          {{- with $backup.upload }}
          containers: [{{ include "coord.transfer" (list "upload" .) }}]
          {{- end }}
          volumes:
            - {{ include "coord.backupsVolume" $backup.volume }}
            {{- include "coord.clientVolumes" . | indent 12 }}
{{- end }}
{{- if include "coord.authSecret" . }}
{{- if or (not $backup.secret) (eq $backup.secret (include "coord.authSecret" .)) }}
  {{- fail "with access control, backups need backup.secret: a Secret of its own with a `password` for the user `backup`" }}
{{- end }}
---
{{- /* Not a hook, which would hold up the install until the cluster runs. A Job cannot change, so its name does. */}}
{{- $pod := include "coord.backupUser" . }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coord.metadata" (list . (print $pod .Release.Revision | sha256sum | trunc 8 | print "-backup-user-")) | nindent 2 }}
spec:
  backoffLimit: 30
  template:
    {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
