{{- /* A Job that downloads an issuer's keys, and stores them in the cluster. Takes the context and the issuer. */ -}}
{{- define "coord.refreshKeys" -}}
{{- $top := first . -}}
{{- $issuer := last . -}}
{{- /* The pod's token goes only to its own API server. */ -}}
{{- $own := hasPrefix "/" $issuer.url -}}
activeDeadlineSeconds: 600 {{- /* a Job that hangs must not block all later ones */}}
backoffLimit: 30
template:
  metadata:
    {{- include "coord.podMetadata" (list $top "keys") | nindent 4 }}
  spec:
    {{- include "coord.pod" $top | nindent 4 }}
    restartPolicy: OnFailure
    initContainers:
      - name: download
        image: {{ $top.Values.auth.downloadImage | default "curlimages/curl:8.24.0" | quote }}
        {{- include "coord.restricted" $top | nindent 8 }}
        resources: {requests: {cpu: 50m, memory: 32Mi}, limits: {memory: 64Mi}}
        command:
          - sh
          - -c
          - >-
            {{- if $own }}
            sed 's/^/Authorization: Bearer /' /run/coord/account/token |
            {{- end }}
            curl --fail --silent --show-error --max-time 60 --output /run/coord/keys/jwks.json "$0"
            {{- if $own }} --header @- --cacert /run/coord/account/ca.crt{{ end }}
          - {{ print (ternary "https://kubernetes.default.svc" "" $own) $issuer.url | quote }}
        volumeMounts:
          - {name: keys, mountPath: /run/coord/keys}
          {{- if $own }}
          - {name: account, mountPath: /run/coord/account}
          {{- end }}
    containers:
      - name: trust
        {{- include "coord.asAdmin" $top | nindent 8 }}
        {{- $audience := $issuer.audience | default $top.Values.auth.audience | default "coord" }}
        args: {{ list "auth" "trust" $issuer.name "/run/coord/keys/jwks.json" "--audience" $audience | toJson }}
        volumeMounts: [{name: files, mountPath: /etc/coord}, {name: keys, mountPath: /run/coord/keys}]
    volumes:
      - {name: keys, emptyDir: {}}
      {{- include "coord.adminFiles" $top | nindent 6 }}
      {{- if $own }}
      - name: account
        projected:
          sources: [{serviceAccountToken: {path: token}}, {configMap: {name: kube-root-ca.crt}}]
      {{- end }}
{{- end -}}

{{- $names := dict }}
{{- range .Values.auth.issuers }}
{{- if hasKey $names .name }}{{ fail (printf "auth.issuers must have %s once" .name) }}{{ end }}
{{- $names = set $names .name true }}
{{- if .url }}
{{- $job := include "coord.refreshKeys" (list $ .) }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "coord.metadata" (list $ (sha256sum .name | trunc 6 | print "-keys-")) | nindent 2 }}
spec:
  schedule: {{ .schedule | default "*/5 * * * *" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      {{- $job | nindent 6 }}
---
{{- /* So that logins work before the first tick. Renamed by each upgrade, like the Job in backup.yaml. */}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coord.metadata" (list $ (print $job $.Release.Revision | sha256sum | trunc 8 | print "-keys-")) | nindent 2 }}
spec:
  {{- $job | nindent 2 }}
{{- end }}
{{- end }}
