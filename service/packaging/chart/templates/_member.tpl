{{/* The files of /etc/coord/trust, by name: each a text, or a key of a ConfigMap or Secret. */}}
{{- define "coord.issuerFile" }}{{ sha256sum .name | trunc 16 }}.json{{ end -}}
{{- define "coord.trust" -}}
{{- $files := dict -}}
{{- with .Values.tls.clientCa -}}
  {{- if not $.Values.tls.secret }}{{ fail "tls.clientCa needs tls.secret" }}{{ end -}}
  {{- if and (kindIs "string" .) (or (contains "PRIVATE KEY" (toString .)) (not (contains "CERTIFICATE-----" (toString .)))) -}}
    {{- fail "tls.clientCa must have PEM certificates and no private key: pass a file with --set-file" -}}
  {{- end -}}
  {{- $files = set $files "clients.crt" . -}}
{{- end -}}
{{- range .Values.auth.issuers }}{{ if or .keys (not .url) -}}
  {{- if or (not .keys) (hasKey $files (include "coord.issuerFile" .)) (and (kindIs "string" .keys) (not (contains "\"kty\"" (toString .keys)))) -}}
    {{- fail (printf "auth.issuers must have %s once, with a JWKS as its keys: pass a file with --set-file" .name) -}}
  {{- end -}}
  {{- $files = set $files (include "coord.issuerFile" .) .keys -}}
{{- end }}{{ end -}}
{{- toJson $files -}}
{{- end -}}

{{/* The settings of a member, by name. */}}
{{- define "coord.settings" -}}
{{- $own := dict "name" "$(COORD_NAME)" "data-dir" "/var/lib/coord" "cluster-file" "/etc/coord/cluster/cluster.conf" -}}
{{- if include "coord.tlsSecret" . -}}
  {{- $own = merge $own (dict "tls-cert" "/etc/coord/tls/tls.crt" "tls-key" "/etc/coord/tls/tls.key" "tls-ca" "/etc/coord/tls/ca.crt") -}}
{{- end -}}
{{- if include "coord.authSecret" . -}}
  {{- $own = set $own "first-admin" .Values.auth.admin -}}
{{- end -}}
{{- if .Values.auth.secret -}}
  {{- $own = set $own "first-admin-password-file" "/etc/coord/admin/password" -}}
{{- end -}}
{{- $list := list -}}
{{- range .Values.auth.issuers -}}
  {{- if .keys }}{{ $list = append $list (printf "%s=/etc/coord/trust/%s" .name (include "coord.issuerFile" .)) }}{{ end -}}
{{- end -}}
{{- if $list -}}
  {{- $own = merge $own (dict "jwt-issuers" (join "," $list) "jwt-audience" ($.Values.auth.audience | default "coord")) -}}
{{- end -}}
{{- if .Values.zookeeper -}}
  {{- $own = set $own "listen-zookeeper" "0.0.0.0:2181" -}}
{{- end -}}
{{- if ne (include "coord.port" (list . "listen-peer" 4702)) "4702" -}}
  {{- fail "settings.listen-peer must keep the port 4702, which the list of members names" -}}
{{- end -}}
{{- $all := dict "listen-metrics" "0.0.0.0:4703" "advertise-client" (printf "$(COORD_NAME).%s:%s" (include "coord.domain" .) (include "coord.clientPort" .)) -}}
{{- if .Values.tls.clientCa -}}
  {{- $all = set $all "peer-tls-ca" (get $own "tls-ca") -}}
  {{- $own = set $own "tls-ca" "/etc/coord/trust/clients.crt" -}}
{{- end -}}
{{- range $key, $value := .Values.settings -}}
  {{- if or (hasKey $own $key) (has $key (list "initial-cluster" "join" "advertise-peer")) -}}
    {{- fail (printf "remove settings.%s: the chart determines it" $key) -}}
  {{- end -}}
  {{- /* Helm reads numbers as floats, and would print 1e+06. */ -}}
  {{- $all = set $all $key (ternary $value (toJson $value) (kindIs "string" $value)) -}}
{{- end -}}
{{- $all = set $all "http-hosts" (list (include "coord.hosts" .) (get $all "http-hosts") | compact | join ",") -}}
{{- omit (merge $all $own) "name" | toJson -}}
{{- end -}}

{{/* The pod template of the members. It must not depend on their number or their roles. */}}
{{- define "coord.member" -}}
{{- $restore := .Values.restore -}}
{{- if ne (empty $restore.file) (empty (or $restore.volume $restore.download)) -}}
  {{- fail "a restore needs restore.file, and restore.volume or restore.download; otherwise the cluster would start empty" -}}
{{- end -}}
{{- $trust := include "coord.trust" . | fromJson -}}
{{- $selector := printf "labelSelector: {matchLabels: {%s}}" (include "coord.memberLabels" .) -}}
metadata:
  {{- include "coord.podMetadata" (list . "member") | nindent 2 }}
spec:
  {{- include "coord.pod" . | nindent 2 }}
  affinity:
    podAntiAffinity:
      {{- if eq .Values.spread "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - {topologyKey: kubernetes.io/hostname, {{ $selector }}}
      {{- end }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - {weight: 100, podAffinityTerm: {topologyKey: kubernetes.io/hostname, {{ $selector }}}}
        - {weight: 50, podAffinityTerm: {topologyKey: topology.kubernetes.io/zone, {{ $selector }}}}
  {{- with and $restore.file $restore.download }}
  initContainers: [{{ include "coord.transfer" (list "download" .) }}]
  {{- end }}
  containers:
    - name: coordd
      {{- include "coord.container" . | nindent 6 }}
      resources: {{ toJson .Values.resources }}
      env:
        - {name: COORD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        {{- range $key, $value := include "coord.settings" . | fromJson }}
        - {name: COORD_{{ upper $key | replace "-" "_" }}, value: {{ toJson $value }}}
        {{- end }}
      ports:
        - {name: client, containerPort: {{ include "coord.clientPort" . }}}
        - {name: peer, containerPort: 4702}
        - {name: metrics, containerPort: {{ include "coord.metricsPort" . }}}
        {{- if .Values.zookeeper }}
        - {name: zookeeper, containerPort: 2181}
        {{- end }}
      {{- /* A start may read a large backup, or convert the data of an older version. */}}
      startupProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 2, failureThreshold: 1800}
      livenessProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 2
        timeoutSeconds: 2
        {{- /* These versions ignore minReadySeconds with the policy Parallel (kubernetes/kubernetes#119234). */}}
        {{- if semverCompare "<1.34.0-0" .Capabilities.KubeVersion.Version }}
        initialDelaySeconds: {{ include "coord.wait" . }}
        {{- end }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/coord}
        {{- /* Whole folders: the kubelet does not update a file that is mounted by subPath. */}}
        - {name: cluster, mountPath: /etc/coord/cluster}
        {{- if include "coord.tlsSecret" . }}
        - {name: tls, mountPath: /etc/coord/tls}
        {{- end }}
        {{- if .Values.auth.secret }}
        - {name: admin, mountPath: /etc/coord/admin}
        {{- end }}
        {{- if $trust }}
        - {name: trust, mountPath: /etc/coord/trust}
        {{- end }}
        {{- if $restore.file }}
        - {name: backups, mountPath: /backups, readOnly: true}
        {{- end }}
  volumes:
    - {name: cluster, configMap: {name: {{ include "coord.name" . }}}}
    {{- with include "coord.generated" . }}
    - name: tls {{- /* without the CA's key and the administrator's login file */}}
      secret: {secretName: {{ . }}, defaultMode: 0440,
               items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]}
    {{- end }}
    {{- with .Values.tls.secret }}
    - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
    {{- end }}
    {{- with .Values.auth.secret }}
    - {name: admin, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
    {{- end }}
    {{- with $trust }}
    - name: trust
      projected:
        sources:
          {{- range $path, $file := . }}
          {{- $from := ternary (dict "configMap" (print (include "coord.name" $) "-trust") "key" $path) $file (kindIs "string" $file) }}
          - {{ ternary "secret" "configMap" (hasKey $from "secret") }}:
              {name: {{ or $from.secret $from.configMap | quote }}, items: [{key: {{ quote $from.key }}, path: {{ quote $path }}}]}
          {{- end }}
    {{- end }}
    {{- if $restore.file }}
    - {{ include "coord.backupsVolume" $restore.volume }}
    {{- end }}
{{- end -}}
