{{- $zookeeper := ternary ", {name: zookeeper, port: 2181}" "" (not (empty .Values.zookeeper)) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "coord.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ include "coord.replicas" . }} {{- /* one set for both roles, so that only one member restarts at a time */}}
  serviceName: {{ include "coord.name" . }}-members
  podManagementPolicy: Parallel {{- /* no member is ready alone */}}
  minReadySeconds: {{ include "coord.wait" . }}
  selector:
    matchLabels: { {{- include "coord.memberLabels" . -}} }
  template:
    {{- include "coord.member" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.storage.size }}}}
        {{- with .Values.storage.class }}
        storageClassName: {{ quote . }}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "coord.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  {{- if .Values.evictUnready }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  {{- end }}
  selector:
    matchLabels: { {{- include "coord.memberLabels" . -}} }
---
apiVersion: v1
kind: Service
metadata:
  {{- include "coord.metadata" (list . "") | nindent 2 }}
spec:
  selector: { {{- include "coord.memberLabels" . -}} }
  ports: [{name: client, port: 4701, targetPort: client}{{ $zookeeper }}]
---
apiVersion: v1
kind: Service
metadata:
  {{- include "coord.metadata" (list . "-members") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true {{- /* members must find each other to become ready */}}
  selector: { {{- include "coord.memberLabels" . -}} }
  ports: [{name: client, port: {{ include "coord.clientPort" . }}}, {name: peer, port: 4702},
          {name: metrics, port: {{ include "coord.metricsPort" . }}}{{ $zookeeper }}]
