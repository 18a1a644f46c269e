{{- $installed := include "meridian.installed" . | fromJson }}
{{- include "meridian.checkSecurity" . }}
{{- include "meridian.checkMigration" (list . $installed) }}
{{- include "meridian.checkChanges" (list . $installed) }}
{{- include "meridian.checkCount" (list . $installed) }}
{{- if and .Values.cluster.init .Release.IsInstall }}
{{- include "meridian.checkPeers" . }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "meridian.name" . }}-cluster
  labels:
    {{- include "meridian.labels" (list . "cluster") | nindent 4 }}
  annotations:
    # It describes the volumes, which outlive the release too.
    helm.sh/resource-policy: keep
data:
  # Pods read this list as they start. In a pod template, each change of it would restart them all.
  seeds: {{ include "meridian.nodes" . | quote }}
  # The next installation or upgrade is checked against these.
  count: {{ .Values.nodes.count | quote }}
  region: {{ .Values.nodes.region | quote }}
  shards: {{ .Values.cluster.shards | quote }}
  copies: {{ .Values.cluster.copies | quote }}
