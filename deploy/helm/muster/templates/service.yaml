{{- if .Values.controller.enabled }}
# For clients. Every controller forwards requests to the leader.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ include "muster.labels" . }}
spec:
  type: {{ .Values.controller.serviceType }}
  selector: {{ include "muster.labels" . }}
  ports:
    - { name: https, port: 7443 }
{{- range splitList " " (include "muster.controllerPods" .) }}
---
# For nodes, which verify the identity of each controller and must find it after its pod's IP address has changed.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote . }}
  labels: {{ include "muster.labels" $ }}
spec:
  type: {{ $.Values.controller.serviceType }}
  selector: { statefulset.kubernetes.io/pod-name: {{ quote . }} }
  publishNotReadyAddresses: true
  ports:
    - { name: https, port: 7443 }
{{- end }}
{{- end }}
