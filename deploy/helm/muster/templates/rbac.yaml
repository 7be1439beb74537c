# An account that creates pods can read every Secret and volume in their namespace, so the workers have their own.
apiVersion: v1
kind: Namespace
metadata:
  name: {{ .Release.Name }}-workers
  labels:
    pod-security.kubernetes.io/enforce: {{ .Values.pool.podSecurity }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name | quote }}
  labels: {{ include "muster.labels" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: provider
  namespace: {{ .Release.Name }}-workers
  labels: {{ include "muster.labels" . }}
rules:
  - apiGroups: [""]
    resources: [pods, secrets]
    verbs: [create, get, list, delete]
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: provider
  namespace: {{ .Release.Name }}-workers
  labels: {{ include "muster.labels" . }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: provider }
subjects:
  - kind: ServiceAccount
    name: {{ .Release.Name | quote }}
    namespace: {{ .Release.Namespace | quote }}
