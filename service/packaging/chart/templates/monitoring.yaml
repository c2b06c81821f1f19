{{- $metadata := include "coord.metadata" (list . "") | fromYaml -}}
{{- $_ := merge $metadata.labels (.Values.monitoring.labels | default dict) -}}
{{- if .Values.monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{ toJson $metadata }}
spec:
  selector:
    matchLabels: { {{- include "coord.labels" . -}} }
  endpoints:
    - port: metrics
      relabelings:
        {{- /* The alerts expect a job named coord-NAME for each cluster. A pod's name outlasts its address. */}}
        - {action: replace, targetLabel: job, replacement: coord-{{ .Release.Namespace }}-{{ .Release.Name }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ toJson $metadata }}
spec:
  {{- .Files.Get "alerts.yml" | required "alerts.yml is missing: it is a link to ../monitoring/alerts.yml" | nindent 2 }}
{{- end }}
