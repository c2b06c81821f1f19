{{- /* The cluster file is not part of the pod template, so a change of size restarts no pod. */ -}}
{{- $name := include "coord.name" . -}}
{{- $members := int .Values.members -}}
{{- $replicas := include "coord.replicas" . | int -}}
{{- $template := include "coord.member" . | sha256sum -}}

{{- /* Without an API server this is empty. With one it is a list, even in a namespace that does not exist yet. */ -}}
{{- $found := lookup "v1" "ConfigMap" .Release.Namespace "" -}}
{{- $installed := dict -}}
{{- range $found.items -}}
  {{- if eq .metadata.name $name }}{{ $installed = .metadata.annotations | default dict }}{{ end -}}
{{- end -}}

{{- $deadline := .Values.foundBefore | default (get $installed "coord/found-before") -}}
{{- if and (not $deadline) $found .Release.IsInstall -}}
  {{- $deadline = dateInZone "2006-01-02T15:04:05Z" (dateModify "1h" now) "UTC" -}}
{{- end -}}
{{- if not $deadline -}}
  {{- fail "set foundBefore, because the chart cannot tell whether this is a first install. For a new cluster, give a fixed time about an hour ahead, such as 2027-01-05T10:00:00Z; for an existing one, a time in the past" -}}
{{- end -}}
{{- if (toDate "2006-01-02T15:04:05Z07:00" $deadline).IsZero -}}
  {{- fail (printf "foundBefore: there is no such time as %s" $deadline) -}}
{{- end -}}

{{- /* Kubernetes stops the pods before the file reaches the others, which then need a quorum of the old members. */ -}}
{{- $before := get $installed "coord/members" | int -}}
{{- if le (mul 2 $replicas) $before -}}
  {{- fail (printf "%d of %d members are no quorum: shrink to %d first, and wait until `coordctl member list` shows that" $replicas $before (add1 (div $before 2))) -}}
{{- end -}}
{{- if and (lt $replicas $before) (ne $template (get $installed "coord/pod-template")) -}}
  {{- fail "this upgrade would restart members while others leave, which can lose the quorum: change `members` in an upgrade of its own" -}}
{{- end -}}

{{- $list := list -}}
{{- range until $replicas -}}
  {{- $list = append $list (printf "%s-%d=%s-%d.%s:4702" $name . $name . (include "coord.domain" $)) -}}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "coord.metadata" (list . "") | nindent 2 }}
  annotations:
    coord/found-before: {{ quote $deadline }}
    coord/members: {{ quote $members }}
    coord/pod-template: {{ quote $template }}
data:
  {{- with include "coord.learnerEndpoints" . }}
  learner-endpoints: {{ quote . }}
  {{- end }}
  cluster.conf: |
    members = {{ slice $list 0 $members | join ", " }}
    {{- with slice $list $members }}
    learners = {{ join ", " . }}
    {{- end }}
    found-before = {{ $deadline }}
    {{- with .Values.restore.file }}
    restore-from = /backups/{{ . }}
    restore-attempt = {{ int $.Values.restore.attempt }}
    {{- end }}
