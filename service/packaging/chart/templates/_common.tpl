{{/* The name of all objects. 40 characters leave room for the suffixes of Jobs and pods. */}}
{{- define "coord.name" -}}
{{- $name := ternary .Release.Name (print .Release.Name "-coord") (contains "coord" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,39}$" $name) -}}
{{- fail (printf "%q must start with a letter, and have at most 40 letters, digits and dashes: choose another release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The host for clients, and the domain of the members' own names. */}}
{{- define "coord.host" }}{{ include "coord.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end -}}
{{- define "coord.domain" }}{{ include "coord.name" . }}-members.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end -}}

{{/* Every name of the clients' Service, with commas. */}}
{{- define "coord.hosts" -}}
{{- $short := printf "%s.%s" (include "coord.name" .) .Release.Namespace -}}
{{ include "coord.name" . }},{{ $short }},{{ $short }}.svc,{{ include "coord.host" . }}
{{- end -}}

{{/* The ports of a member, which `settings` may move. Takes the context, a setting and its default port. */}}
{{- define "coord.port" -}}
{{- $key := index . 1 -}}
{{- $address := get ((first .).Values.settings | default dict) $key | default (print "0.0.0.0:" (last .)) | toString | trim -}}
{{- if not (regexMatch ":[1-9][0-9]*$" $address) -}}
{{- fail (printf "settings.%s must be HOST:PORT, such as 0.0.0.0:%d" $key (last .)) -}}
{{- end -}}
{{- splitList ":" $address | last -}}
{{- end -}}
{{- define "coord.clientPort" }}{{ include "coord.port" (list . "listen-client" 4701) }}{{ end -}}
{{- define "coord.metricsPort" }}{{ include "coord.port" (list . "listen-metrics" 4703) }}{{ end -}}

{{/* An upgrade with --reuse-values from an older chart has neither `learners` nor `minReadySeconds`. */}}
{{- define "coord.replicas" }}{{ add (int .Values.members) (int .Values.learners) }}{{ end -}}
{{- define "coord.wait" }}{{ ternary 30 (int .Values.minReadySeconds) (kindIs "invalid" .Values.minReadySeconds) }}{{ end -}}

{{/* The learners' client addresses, with commas. A Service cannot select pods by a range of numbers. */}}
{{- define "coord.learnerEndpoints" -}}
{{- range $i, $number := untilStep (int .Values.members) (include "coord.replicas" . | int) 1 -}}
{{ if $i }},{{ end }}{{ include "coord.name" $ }}-{{ $number }}.{{ include "coord.domain" $ }}:{{ include "coord.clientPort" $ }}
{{- end -}}
{{- end -}}

{{/* The labels of all objects, and those of the members' pods, as the entries of a flow mapping. */}}
{{- define "coord.labels" }}app.kubernetes.io/name: coord, app.kubernetes.io/instance: {{ quote .Release.Name }}{{ end -}}
{{- define "coord.memberLabels" }}{{ include "coord.labels" . }}, app.kubernetes.io/component: member{{ end -}}

{{/* Takes the context and a suffix for the name. */}}
{{- define "coord.metadata" -}}
name: {{ include "coord.name" (first .) }}{{ last . }}
namespace: {{ quote (first .).Release.Namespace }}
labels: { {{- include "coord.labels" (first .) -}} }
{{- end -}}

{{/* Takes the context and a component. */}}
{{- define "coord.podMetadata" -}}
{{- $own := printf "{%s, app.kubernetes.io/component: %s}" (include "coord.labels" (first .)) (last .) | printf "labels: %s" | fromYaml -}}
labels: {{ merge $own.labels ((first .).Values.podLabels | default dict) | toJson }}
annotations: {{ toJson (first .).Values.podAnnotations }}
{{- end -}}

{{/* What all pods share. */}}
{{- define "coord.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false {{- /* a Service named coord would set variables that look like settings */}}
securityContext: {{ toJson .Values.podSecurityContext }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: [{{ range . }}{name: {{ quote . }}}, {{ end }}]
{{- end }}
{{- end -}}

{{- define "coord.restricted" -}}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{/* What all containers of Coord's image share. */}}
{{- define "coord.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "coord.restricted" . }}
{{- end -}}

{{/* The user's container for uploads or downloads, with the volume of backups. Takes its name and its fields. */}}
{{- define "coord.transfer" -}}
{{- $defaults := set (include "coord.restricted" . | fromYaml) "name" (first .) -}}
{{- $mounts := append ((last .).volumeMounts | default list) (dict "name" "backups" "mountPath" "/backups") -}}
{{- set (mergeOverwrite $defaults (last .)) "volumeMounts" $mounts | toJson -}}
{{- end -}}

{{/* Takes the volume source in the values. */}}
{{- define "coord.backupsVolume" }}{{ merge (dict "name" "backups") (default (dict "emptyDir" dict) .) | toJson }}{{ end -}}
