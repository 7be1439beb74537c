{{- if gt (int .Values.controller.replicas) 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ include "muster.labels" . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "muster.labels" . }}
---
# A new controller creates its join code in the pod of another controller.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ .Release.Name }}-join
  labels: {{ include "muster.labels" . }}
rules:
  {{- $pods := splitList " " (include "muster.controllerPods" .) | toJson }}
  - { apiGroups: [""], resources: [pods], resourceNames: {{ $pods }}, verbs: [get] }
  - { apiGroups: [""], resources: [pods/exec], resourceNames: {{ $pods }}, verbs: [create, get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}-join
  labels: {{ include "muster.labels" . }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .Release.Name }}-join }
subjects:
  - kind: ServiceAccount
    name: {{ .Release.Name | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
