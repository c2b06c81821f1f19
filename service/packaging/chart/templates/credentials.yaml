{{- /* Not empty if the cluster is open on purpose. */ -}}
{{- define "coord.insecure" -}}
{{- if has (get (.Values.settings | default dict) "insecure" | toString | lower) (list "true" "1") }}true{{ end -}}
{{- end -}}

{{- /* The name of the generated Secret. Empty if the values bring certificates, or ask for plain text, as in a mesh. */ -}}
{{- define "coord.generated" -}}
{{- $settings := .Values.settings | default dict -}}
{{- $modes := printf "%v %v" (get $settings "tls-mode") (get $settings "peer-tls-mode") | lower -}}
{{- $plain := and .Values.auth.secret (eq $modes "off off") -}}
{{- if not (or .Values.tls.secret $plain (include "coord.insecure" .)) }}{{ include "coord.name" . }}-credentials{{ end -}}
{{- end -}}
{{- define "coord.tlsSecret" }}{{ .Values.tls.secret | default (include "coord.generated" .) }}{{ end -}}
{{- define "coord.authSecret" }}{{ .Values.auth.secret | default (include "coord.generated" .) }}{{ end -}}

{{- /* Converts Helm's P-256 key from SEC 1 to PKCS #8, which Java needs. Its size is fixed, so the header is too. */ -}}
{{- define "coord.pkcs8" -}}
{{- $key := regexReplaceAll "-----.*-----|\n" . "" | b64dec -}}
-----BEGIN PRIVATE KEY-----
{{ print (b64dec "MIGTAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBHk=") $key | b64enc | wrapWith 64 "\n" }}
-----END PRIVATE KEY-----
{{ end -}}

{{- $open := "To leave the cluster open to every pod, pass --set settings.insecure=true" -}}
{{- $name := include "coord.generated" . -}}
{{- if $name -}}
{{- $kept := lookup "v1" "Secret" .Release.Namespace $name -}}
{{- $for := printf "%s at %s" .Values.auth.admin (include "coord.host" .) -}}
{{- $issued := dig "metadata" "annotations" "coord/issued-for" $for $kept -}}
{{- if ne $issued $for -}}
  {{- fail (printf "the Secret %s has certificates for %s: keep that auth.admin and clusterDomain. For new credentials, uninstall the release, and delete the Secret" $name $issued) -}}
{{- else if $kept.data -}}
  {{- /* The manifest of 0.9's chart has the Secret, and Helm deletes what leaves the manifest. */ -}}
  {{- if and .Release.IsUpgrade (dig "metadata" "annotations" "helm.sh/resource-policy" "" $kept | ne "keep") -}}
    {{- fail (printf "this upgrade could delete the Secret %s. First run: kubectl -n %s annotate secret %s helm.sh/resource-policy=keep" $name .Release.Namespace $name) -}}
  {{- end -}}
{{- else -}}
  {{- if not (lookup "v1" "ConfigMap" .Release.Namespace "") -}}
    {{- fail (print "set tls.secret and auth.secret: without an API server the chart cannot keep a generated CA, and each rendering would replace it. " $open) -}}
  {{- else if and .Release.IsUpgrade .Values.auth.secret -}}
    {{- fail "this release has no certificates: name them in tls.secret, or keep plain text with --set settings.tls-mode=off,settings.peer-tls-mode=off" -}}
  {{- else if .Release.IsUpgrade -}}
    {{- fail (printf "this release has no Secret %s, and new credentials would lock its clients out. If it has Secrets of your own, repeat tls.secret and auth.secret. If that Secret was deleted, create it again from your copy of its files: see containers.md. %s" $name $open) -}}
  {{- end -}}
  {{- $days := 3650 -}}
  {{- $ca := genCAWithKey (printf "Coord CA %s" (randAlphaNum 8)) (mul 3 $days | int) (genPrivateKey "ecdsa") -}}
  {{- $hosts := printf "%s,*.%s,localhost" (include "coord.hosts" .) (include "coord.domain" .) | splitList "," | concat list -}}
  {{- $member := genSignedCertWithKey (print (include "coord.name" .) "-members") (list "127.0.0.1") $hosts $days $ca (genPrivateKey "ecdsa") -}}
  {{- $admin := genSignedCertWithKey .Values.auth.admin nil nil $days $ca (genPrivateKey "ecdsa") -}}
  {{- $login := printf "endpoints = %s:4701\n%s%s%s" (include "coord.host" .) (include "coord.pkcs8" $admin.Key) $admin.Cert $ca.Cert -}}
  {{- $data := dict "ca.crt" (b64enc $ca.Cert) "ca.key" (include "coord.pkcs8" $ca.Key | b64enc) "root.pem" (b64enc $login)
        "tls.crt" (b64enc $member.Cert) "tls.key" (include "coord.pkcs8" $member.Key | b64enc) }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "coord.metadata" (list . "-credentials") | nindent 2 }}
  {{- /* A hook is in no manifest, so no rollback or uninstall touches it. It replaces what exists, so it is rendered only once. */}}
  annotations: {helm.sh/hook: pre-install, helm.sh/resource-policy: keep, coord/issued-for: {{ quote $for }}}
data: {{ toJson $data }}
{{- end }}
{{- else if not (include "coord.insecure" .) -}}
  {{- $settings := include "coord.settings" . | fromJson -}}
  {{- if not (or (get $settings "first-admin") (get $settings "tls-client-certs" | lower | eq "required")) -}}
    {{- fail (print "tls.secret needs auth.secret, or the members refuse clients without a certificate. If access control is on already, that changes no user, and must have the administrator's present password. " $open) -}}
  {{- end -}}
{{- end }}
