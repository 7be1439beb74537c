{{- include "muster.validate" . }}
{{- $name := .Release.Name }}
{{- $env := dict "HOME" "/tmp" "MUSTER_HOME" "/var/lib/muster/node" "MUSTER_NAME" $name "MUSTER_BEACON_ENABLED" "off" "MUSTER_MEMORY_LEND" "0" }}
{{- /* A task without a sandbox could read the node's keys and the service account token. */}}
{{- $_ := set $env "MUSTER_WORKER_ISOLATION_MIN" "sandbox" }}
{{- $_ = set $env "POOL_POD_SPEC" (toJson .Values.pool.podSpec) }}
{{- if .Values.controller.enabled }}
{{- $_ = set $env "MUSTER_ADVERTISE" (prepend .Values.controller.advertise (printf "$(POD_NAME).%s.svc" .Release.Namespace) | join ",") }}
{{- $_ = set $env "MUSTER_NAME" "$(POD_NAME)" }}
{{- $_ = set $env "MUSTER_REACH" "direct" }}
{{- $_ = set $env "CONTROLLER_PODS" (include "muster.controllerPods" .) }}
{{- if gt (int .Values.controller.replicas) 1 }}
{{- /* Followers would keep requesting POD.NAMESPACE.svc.cluster.local. The leader does not certify that name, because it resolves to a Service. */}}
{{- $_ = set $env "MUSTER_DOMAIN" "local" }}
{{- end }}
{{- else }}
{{- $_ = set $env "MUSTER_REACH" "outbound" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | quote }}
  labels: {{ include "muster.labels" . }}
spec:
  replicas: {{ .Values.controller.replicas }}
  # A pod that cannot start must not keep the others from being recreated.
  podManagementPolicy: Parallel
  # During a rolling update, a controller has this long to catch up before the next one stops.
  minReadySeconds: 15
  serviceName: {{ $name | quote }}
  selector:
    matchLabels: {{ include "muster.labels" . }}
  template:
    metadata:
      labels: {{ include "muster.labels" . }}
    spec:
      {{- with .Values.node.podSpec }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- if not (hasKey .Values.node.podSpec "affinity") }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ include "muster.labels" . }}
      {{- end }}
      serviceAccountName: {{ $name | quote }}
      # The variables of a Service named `muster` would be read as settings.
      enableServiceLinks: false
      # The pause container then reaps orphaned processes.
      shareProcessNamespace: true
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        # The default policy would make the node's keys readable by the group at every start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: node
          image: {{ .Values.image | quote }}
          command:
            - sh
            - -c
            - |
              {{- .Files.Get "start-node.sh" | trim | nindent 14 }}
            - sh
          args:
            - {{ $name | quote }}
            - --provider=kubernetes
            - --sandbox=off
            - --max={{ .Values.pool.max }}
            - --cpus={{ .Values.pool.cpus }}
            - --memory={{ .Values.pool.memory }}
            - {{ printf "--image=%s" (.Values.pool.image | default .Values.image) | quote }}
            - --pod-spec=/tmp/pod.json
            {{- range .Values.pool.flags }}
            - {{ quote . }}
            {{- end }}
            - --
            - --namespace={{ $name }}-workers
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            {{- range $key, $value := mergeOverwrite $env .Values.node.env }}
            - { name: {{ quote $key }}, value: {{ quote $value }} }
            {{- end }}
            {{- with .Values.join.existingSecret }}
            - name: MUSTER_JOIN
              valueFrom: { secretKeyRef: { name: {{ quote . }}, key: code } }
            {{- end }}
            {{- with .Values.controller.postgresSecret }}
            - name: MUSTER_STORE
              valueFrom: { secretKeyRef: { name: {{ quote . }}, key: url } }
            {{- end }}
          readinessProbe:
            exec: { command: [test, -S, /var/lib/muster/node/muster.sock] }
            periodSeconds: 5
          resources: {{ toJson .Values.node.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/muster }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.node.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.node.storage | quote }} }
