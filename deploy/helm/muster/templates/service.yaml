{{- if .Values.controller.enabled }}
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
    - { name: link, port: 7947 }
{{- end }}
