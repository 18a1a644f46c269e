{{- $lacksOperator := include "meridian.lacksOperator" . }}
{{- if and $lacksOperator (eq (toString .Values.monitoring.enabled) "true") }}
{{- fail "monitoring.enabled=true needs the Prometheus operator: install it, or set the value to auto or false" }}
{{- end }}
{{- if and .Values.monitoring.enabled (not $lacksOperator) }}
{{- $name := include "meridian.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" (list . "monitoring") | nindent 4 }}
    {{- with .Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ .Chart.Name }}
      app.kubernetes.io/instance: {{ .Release.Name }}
  endpoints:
    # Nodes, routers and pipelines have a port of this name.
    - port: http
      relabelings:
        - targetLabel: cluster
          replacement: {{ .Values.monitoring.cluster | default .Release.Name | quote }}
{{- with .Files.Get "files/alerts.yaml" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" (list $ "monitoring") | nindent 4 }}
    {{- with $.Values.monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- . | nindent 2 }}
{{- end }}
{{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard-{{ base $path | trimSuffix ".json" }}
  labels:
    {{- include "meridian.labels" (list $ "monitoring") | nindent 4 }}
    # The sidecar of Grafana's chart loads every ConfigMap that has this label.
    grafana_dashboard: "1"
data:
  {{ base $path }}: |
    {{- $.Files.Get $path | nindent 4 }}
{{- end }}
{{- end }}
