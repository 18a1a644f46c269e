{{- /* Changes exactly when the nodes have to restart. */}}
{{- define "meridian.nodeChecksum" -}}
{{- include "meridian.node" . | fromYaml | toJson | sha256sum }}
{{- end }}

{{- /* Pod template of the nodes. */}}
{{- define "meridian.node" -}}
metadata:
  labels:
    {{- include "meridian.selector" (list . "node") | nindent 4 }}
  {{- with .Values.nodes.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "meridian.pod" (list . "nodes") | nindent 2 }}
  # A node hands its shards over and writes its memory to files, which may take 25 s.
  terminationGracePeriodSeconds: 60
  topologySpreadConstraints:
    # No condition, because hosts of small clusters often have no zone.
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "meridian.selector" (list . "node") | nindent 10 }}
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "meridian.selector" (list . "node") | nindent 10 }}
  {{- if not .Values.nodes.shareHosts }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              {{- include "meridian.selector" (list . "node") | nindent 14 }}
  {{- end }}
  containers:
    - name: node
      image: {{ include "meridian.image" . | quote }}
      {{- include "meridian.container" (list . "nodes") | nindent 6 }}
      args:
        - node
        - --data=/data
        - {{ printf "--region=%s" .Values.nodes.region | quote }}
        - --advertise=$(POD).{{ include "meridian.domain" . }}
        - --join=$(SEEDS)
        - --listen-data={{ include "meridian.listen" . }}:7172
        - --listen-raft={{ include "meridian.listen" . }}:7173
        - --listen-http={{ include "meridian.listen" . }}:7174
        {{- include "meridian.tlsArguments" (list . "node") | trim | nindent 8 }}
        {{- include "meridian.log" . | nindent 8 }}
      env:
        {{- include "meridian.seeds" . | nindent 8 }}
        - name: POD
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: MERIDIAN_ZONE
          {{- if .Values.nodes.zone }}
          value: {{ .Values.nodes.zone | quote }}
          {{- else }}
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
          {{- end }}
        - name: MERIDIAN_MEMORY_BYTES
          value: {{ div (include "meridian.bytes" .Values.nodes.memory) 4 | quote }}
        {{- with .Values.nodes.settings }}
        {{- include "meridian.settings" . | trim | nindent 8 }}
        {{- end }}
      ports:
        - name: data
          containerPort: 7172
        - name: raft
          containerPort: 7173
        - name: http
          containerPort: 7174
      # Neither of these two depends on other nodes, so the loss of a majority restarts nobody.
      startupProbe:
        httpGet:
          path: /health
          port: http
        periodSeconds: 2
        failureThreshold: 300
      livenessProbe:
        httpGet:
          path: /health
          port: http
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet:
          path: /ready
          port: http
        periodSeconds: 2
        timeoutSeconds: 2
        # Older versions of Kubernetes ignore minReadySeconds in the rollout of a Parallel StatefulSet.
        successThreshold: 4
      volumeMounts:
        - name: data
          mountPath: /data
  {{- with (include "meridian.security" . | fromJson).secrets.node }}
        {{- include "meridian.secretMounts" (dict "certs" .) | trim | nindent 8 }}
  volumes:
    {{- include "meridian.secretVolumes" (dict "certs" .) | trim | nindent 4 }}
  {{- end }}
{{- end }}
