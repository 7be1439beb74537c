{{/* Labels of all objects, which also select the nodes' pods. */}}
{{- define "muster.labels" -}}
{ app.kubernetes.io/name: muster, app.kubernetes.io/instance: {{ .Release.Name | quote }} }
{{- end }}

{{/* The names of the controllers' pods, separated by spaces. */}}
{{- define "muster.controllerPods" -}}
{{- range until (int .Values.controller.replicas) }}{{ if . }} {{ end }}{{ $.Release.Name }}-{{ . }}{{ end }}
{{- end }}

{{/* Rejects combinations of values that the schema does not cover. */}}
{{- define "muster.validate" -}}
{{- if not .Values.image }}
{{- fail "image is not set; set it to an image that contains Muster and kubectl" }}
{{- end }}
{{- if eq .Values.controller.enabled (not (empty .Values.join.existingSecret)) }}
{{- fail "set exactly one of join.existingSecret (join a cluster) and controller.enabled (create one)" }}
{{- end }}
{{- with .Values.controller }}
{{- if and (not .enabled) (or .postgresSecret .advertise (gt (int .replicas) 1) (ne .serviceType "ClusterIP")) }}
{{- fail "the values under controller need controller.enabled=true" }}
{{- end }}
{{- if gt (int .replicas) 1 }}
{{- if not .postgresSecret }}
{{- fail "several controllers need PostgreSQL; set controller.postgresSecret" }}
{{- end }}
{{- range .advertise }}
{{- if not (contains "$(POD_NAME)" .) }}
{{- fail (printf "each controller needs its own address, but all would advertise %s; use $(POD_NAME) in controller.advertise" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- range list "serviceAccountName" "enableServiceLinks" "shareProcessNamespace" "terminationGracePeriodSeconds" "securityContext" "containers" "volumes" }}
{{- if hasKey $.Values.node.podSpec . }}
{{- fail (printf "node.podSpec cannot set %s, because the chart sets it; remove that field" .) }}
{{- end }}
{{- end }}
{{- range list "containers" "volumes" "restartPolicy" }}
{{- if hasKey $.Values.pool.podSpec . }}
{{- fail (printf "pool.podSpec cannot set %s, because the pool sets it; remove that field" .) }}
{{- end }}
{{- end }}
{{- if has "--" .Values.pool.flags }}
{{- fail "pool.flags cannot contain --, because the chart sets the arguments of kubectl; remove it" }}
{{- end }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,28}[a-z0-9])?$" .Release.Name) }}
{{- fail "the release name is also the pool's name; use at most 30 lower-case letters, digits and dashes, starting with a letter" }}
{{- end }}
{{- end }}
