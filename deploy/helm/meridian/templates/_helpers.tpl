{{- /* Name of the release's router Service, and the beginning of all other names. */}}
{{- define "meridian.name" -}}
{{- $name := contains .Chart.Name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) }}
{{- if gt (len $name) 40 }}
{{- fail (printf "%q is too long for the names of pods: choose a release name of at most 31 characters" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{- /* Labels by which a part is selected. They never change: Kubernetes refuses that. Takes a list: root, part. */}}
{{- define "meridian.selector" -}}
{{- $root := first . -}}
app.kubernetes.io/name: {{ $root.Chart.Name }}
app.kubernetes.io/instance: {{ $root.Release.Name }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- /* All labels of an object. Takes a list: root, part. */}}
{{- define "meridian.labels" -}}
{{- $root := first . -}}
{{ include "meridian.selector" . }}
app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" }}
{{- end }}

{{- /* DNS name under which the nodes' names are. A certificate's wildcard needs two labels or more after the star. */}}
{{- define "meridian.domain" -}}
{{- $suffix := (include "meridian.security" . | fromJson).enabled | ternary (printf ".%s.svc" .Release.Namespace) "" }}
{{- .Values.nodes.domain | default (printf "%s-nodes%s" (include "meridian.name" .) $suffix) }}
{{- end }}

{{- /* gRPC addresses of all nodes of the cluster. */}}
{{- define "meridian.nodes" -}}
{{- $nodes := list }}
{{- range until (int .Values.nodes.count) }}
{{- $nodes = printf "%s-node-%d.%s:7172" (include "meridian.name" $) . (include "meridian.domain" $) | append $nodes }}
{{- end }}
{{- concat $nodes .Values.cluster.peers | join "," }}
{{- end }}

{{- /* Bytes of a quantity such as 4Gi. */}}
{{- define "meridian.bytes" -}}
{{- $units := dict "" 1 "M" 1000000 "G" 1000000000 "T" 1000000000000 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $number := regexFind "^[0-9]+" . }}
{{- mul (int64 $number) (index $units (trimPrefix $number .)) }}
{{- end }}

{{- /* Millicores of a quantity such as 2 or 500m. */}}
{{- define "meridian.millicores" -}}
{{- toString . | hasSuffix "m" | ternary 1 1000 | mulf (toString . | trimSuffix "m") | int }}
{{- end }}

{{- /* Address on which nodes and routers listen. */}}
{{- define "meridian.listen" -}}
{{- if .Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end }}
{{- end }}

{{- define "meridian.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "meridian.routerImage" -}}
{{ .Values.image.repository }}:{{ coalesce .Values.image.routerTag .Values.image.tag .Chart.AppVersion }}
{{- end }}

{{- /*
Values of the section nodes, routers, jobs, backup or connect, as JSON. Takes a list: root, section. The defaults of the
last three are repeated here because `helm upgrade --reuse-values` from chart 0.2 does not read values.yaml.
*/}}
{{- define "meridian.section" -}}
{{- $values := (first .).Values }}
{{- $section := get $values (last .) | default dict | deepCopy }}
{{- if eq (last .) "jobs" }}
{{- $inherited := pick $values.routers "nodeSelector" "tolerations" "priorityClassName" }}
{{- range $key, $default := merge (dict "cpu" "100m" "memory" "128Mi") $inherited }}
{{- $_ := get $section $key | default $default | set $section $key }}
{{- end }}
{{- else if eq (last .) "backup" }}
{{- $_ := merge $section (dict "schedule" "0 */6 * * *" "keep" "30d" "cpu" "500m" "memory" "1Gi") }}
{{- else if eq (last .) "connect" }}
{{- $_ := merge $section (dict "cpu" "500m" "memory" "1Gi" "disk" "1Gi") }}
{{- end }}
{{- toJson $section }}
{{- end }}

{{- /*
Fields that all pods have. Takes a list: root, section. Service links would set variables such as MERIDIAN_PORT, which
are no settings.
*/}}
{{- define "meridian.pod" -}}
{{- $root := first . }}
{{- $section := include "meridian.section" . | fromJson -}}
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  {{- if not $root.Values.platformAssignsUser }}
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- range $key, $value := pick $section "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ dict $key $value | toYaml }}
{{- end }}
{{- end }}
{{- with $root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Fields that all containers have. Takes a list: root, section. */}}
{{- define "meridian.container" -}}
{{- $section := include "meridian.section" . | fromJson -}}
resources:
  requests:
    cpu: {{ $section.cpu }}
    memory: {{ $section.memory }}
  limits:
    {{- with $section.cpuLimit }}
    {{- if lt (include "meridian.millicores" . | int) (include "meridian.millicores" $section.cpu | int) }}
    {{- fail (printf "%s.cpuLimit=%v must be at least %s.cpu=%v" (last $) . (last $) $section.cpu) }}
    {{- end }}
    cpu: {{ . }}
    {{- end }}
    memory: {{ $section.memory }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- /*
Spec of a pod that runs the smoke test. Takes a list: root, image, JSON of "meridian.access". The admin certificate is
preferred to the token, which may have been revoked.
*/}}
{{- define "meridian.smoke" -}}
{{- $root := first . }}
{{- $access := last . | fromJson }}
{{- $token := empty $access.certs | ternary (include "meridian.security" $root | fromJson).token "" }}
{{- include "meridian.pod" (list $root "jobs") }}
restartPolicy: Never
containers:
  - name: smoke
    image: {{ index . 1 | quote }}
    {{- include "meridian.container" (list $root "jobs") | nindent 4 }}
    args:
      - smoke
      - --server={{ $access.host }}:7171
      {{- if $access.certs }}
      - --certs=/secrets/certs
      {{- end }}
      {{- if $access.ca }}
      - --ca-cert=/secrets/public-ca/ca.crt
      {{- end }}
    {{- if $token }}
    # The image may be of an older release, which would refuse the flag.
    env:
      - name: MERIDIAN_TOKEN_FILE
        value: /secrets/admin-token/token
    {{- end }}
{{- include "meridian.secrets" (dict "certs" $access.certs "public-ca" $access.ca "admin-token" $token) }}
{{- end }}

{{- /* Variable with the addresses of all nodes. */}}
{{- define "meridian.seeds" -}}
- name: SEEDS
  valueFrom:
    configMapKeyRef:
      name: {{ include "meridian.name" . }}-cluster
      key: seeds
{{- end }}

{{- /* Not empty if Kubernetes is known to lack the Prometheus operator. Without a cluster, Helm knows no kind at all. */}}
{{- define "meridian.lacksOperator" -}}
{{- $apis := .Capabilities.APIVersions }}
{{- range list "ServiceMonitor" "PrometheusRule" }}
{{- if and ($apis.Has "apps/v1/Deployment") (not ($apis.Has (print "monitoring.coreos.com/v1/" .))) }}true{{ end }}
{{- end }}
{{- end }}

{{- /* Arguments for the log. */}}
{{- define "meridian.log" -}}
- --log-format={{ .Values.log.format }}
{{- with .Values.log.filter }}
- {{ printf "--log=%s" . | quote }}
{{- end }}
{{- end }}

{{- /* One variable for each key of `settings`. */}}
{{- define "meridian.settings" -}}
{{- range $key, $value := . }}
- name: MERIDIAN_{{ upper $key }}
  value: {{ $value | quote }}
{{- end }}
{{- end }}
