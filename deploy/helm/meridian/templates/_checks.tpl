{{- /*
State of the release in Kubernetes, as JSON. It is empty where Helm renders without a cluster.
  count        number of nodes
  bound        ordinals whose volumes exist
  ready        ordinals whose pods are ready
  transports   "meridian.transport" of each ready pod
  removed      ordinals whose nodes have exited with code 5, as they do after `meridian cluster remove`
  fixed        values with which the cluster was initialized
*/}}
{{- define "meridian.installed" -}}
{{- $name := include "meridian.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace (printf "%s-node" $name) }}
{{- $fixed := (lookup "v1" "ConfigMap" $namespace (printf "%s-cluster" $name)).data | default dict }}
{{- if and $set (not $fixed) }}
  {{- $fixed = include "meridian.fixedByArguments" (list . $set) | fromJson }}
{{- end }}
{{- /* A StatefulSet that was scaled down by hand still has all its nodes. */}}
{{- $count := max (dig "spec" "replicas" 0 $set) ($fixed.count | default 0) | int }}
{{- $bound := list }}
{{- $ready := list }}
{{- $transports := list }}
{{- $removed := list }}
{{- range $ordinal := until $count }}
  {{- $pod := printf "%s-node-%d" $name $ordinal }}
  {{- if lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" $pod) | dig "spec" "volumeName" "" }}
    {{- $bound = append $bound (toString $ordinal) }}
  {{- end }}
  {{- $found := lookup "v1" "Pod" $namespace $pod }}
  {{- range dig "status" "containerStatuses" list $found }}
    {{- $code := dig "state" "terminated" "exitCode" (dig "lastState" "terminated" "exitCode" 0 .) . }}
    {{- if and (eq .name "node") .ready }}
      {{- $ready = append $ready (toString $ordinal) }}
      {{- $transports = append $transports (include "meridian.transport" $found) }}
    {{- else if and (eq .name "node") (eq (int $code) 5) (not (hasKey .state "running")) }}
      {{- $removed = append $removed (toString $ordinal) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- dict "statefulSet" $set "count" $count "bound" $bound "ready" $ready "transports" $transports
  "removed" $removed "fixed" $fixed | toJson }}
{{- end }}

{{- /* Fixed values of a release of chart 0.2, which has no ConfigMap, as JSON. Takes a list: root, StatefulSet. */}}
{{- define "meridian.fixedByArguments" -}}
{{- $root := first . }}
{{- $arguments := (first (last .).spec.template.spec.containers).args }}
{{- range (lookup "batch/v1" "Job" $root.Release.Namespace "").items }}
  {{- if hasPrefix (printf "%s-init-" (include "meridian.name" $root)) .metadata.name }}
    {{- $arguments = concat $arguments (first .spec.template.spec.containers).args }}
  {{- end }}
{{- end }}
{{- $flags := dict }}
{{- range $arguments }}
  {{- $flag := trimPrefix "--" . | splitn "=" 2 }}
  {{- $_ := set $flags $flag._0 $flag._1 }}
{{- end }}
{{- /* The job has cluster.copies capped at the number of nodes. */}}
{{- if and $flags.nodes (ne (min $root.Values.cluster.copies $flags.nodes) (int64 $flags.replication)) }}
  {{- $_ := set $flags "copies" $flags.replication }}
{{- end }}
{{- pick $flags "region" "shards" "copies" | toJson }}
{{- end }}

{{- /* Refuses changes that would not take effect. Takes a list: root, installed state. */}}
{{- define "meridian.checkChanges" -}}
{{- $values := (first .).Values }}
{{- $installed := last . }}
{{- $remedies := dict
  "cluster.shards" "change the number of shards with `meridian placement apply`"
  "cluster.copies" "change the number of replicas with `meridian placement apply`"
  "nodes.region" "another region needs a release of its own" }}
{{- range $value, $remedy := $remedies }}
  {{- $path := split "." $value }}
  {{- $old := get $installed.fixed $path._1 }}
  {{- $new := index $values $path._0 $path._1 | toString }}
  {{- if and $installed.bound $old (ne $old $new) }}
    {{- fail (printf "%s cannot change from %s to %s while the nodes' volumes exist: %s" $value $old $new $remedy) }}
  {{- end }}
{{- end }}
{{- range dig "spec" "volumeClaimTemplates" list $installed.statefulSet }}
  {{- $disk := .spec.resources.requests.storage }}
  {{- if ne (include "meridian.bytes" $disk) (include "meridian.bytes" $values.nodes.disk) }}
    {{- fail (printf "nodes.disk cannot change from %s in place: see \"Larger volumes\" in the chart's README" $disk) }}
  {{- end }}
  {{- $class := .spec.storageClassName | default "" }}
  {{- if ne $class ($values.nodes.storageClass | default "") }}
    {{- fail (printf "nodes.storageClass cannot change from %q: volumes keep their class" $class) }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* Refuses to delete the pod of a node that may hold replicas. Takes a list: root, installed state. */}}
{{- define "meridian.checkCount" -}}
{{- $nodes := (first .).Values.nodes }}
{{- $installed := last . }}
{{- $declared := $nodes.removed | default list | toStrings }}
{{- range $declared }}
  {{- if lt (int .) (int $nodes.count) }}
    {{- fail (printf "nodes.removed lists pod %s, which nodes.count=%v runs: take it off the list" . $nodes.count) }}
  {{- end }}
{{- end }}
{{- $members := list }}
{{- range $installed.bound }}
  {{- $isRemoved := or (has . $installed.removed) (and (has . $declared) (not (has . $installed.ready))) }}
  {{- if and (ge (int .) (int $nodes.count)) (not $isRemoved) }}
    {{- $members = append $members . }}
  {{- end }}
{{- end }}
{{- with $members }}
  {{- fail (cat
    (printf "nodes.count=%v drops pods whose nodes may hold replicas: %s." $nodes.count (join ", " .))
    "Run `meridian cluster remove` for these nodes first."
    "If a node is removed already and its pod cannot run, list the pod's number in nodes.removed") }}
{{- end }}
{{- end }}

{{- /* Refuses peers that the init job would count twice, and so wait for without end. */}}
{{- define "meridian.checkPeers" -}}
{{- $nodes := include "meridian.nodes" . | splitList "," }}
{{- if ne (len $nodes) (len (uniq $nodes)) }}
  {{- fail "cluster.peers must name each node of the other releases once, and none of this release" }}
{{- end }}
{{- end }}

{{- /* One line for each group of values that differs from its defaults while another value turns it off. */}}
{{- define "meridian.unused" -}}
{{- with .Values }}
{{- $scale := .routers.autoscale }}
{{- if and $scale.enabled (ne (int .routers.count) 2) }}
- routers.count, because routers.autoscale.enabled is true
{{- end }}
{{- if and (not $scale.enabled) (ne (cat $scale.min $scale.max $scale.target) "2 10 70") }}
- routers.autoscale.min, routers.autoscale.max and routers.autoscale.target, because routers.autoscale.enabled is false
{{- end }}
{{- if and (not .cluster.init) (ne (cat .cluster.shards .cluster.copies) "8 3") }}
- cluster.shards and cluster.copies, because cluster.init is false
{{- end }}
{{- if and (not .cluster.init) (.auth).adminTokenSecret (include "meridian.security" $ | fromJson).enabled }}
- auth.adminTokenSecret, because cluster.init is false and the tests have the admin certificate
{{- end }}
{{- $backup := include "meridian.section" (list $ "backup") | fromJson }}
{{- $defaults := include "meridian.section" (list (dict "Values" dict) "backup") | fromJson }}
{{- range $key, $value := $backup }}
{{- if and (not $backup.url) (not $backup.claim) (ne (toString $value) (get $defaults $key)) }}
- backup.{{ $key }}, because neither backup.url nor backup.claim is set
{{- end }}
{{- end }}
{{- $connect := include "meridian.section" (list $ "connect") | fromJson }}
{{- $defaults = include "meridian.section" (list (dict "Values" dict) "connect") | fromJson }}
{{- range $key, $value := $connect }}
{{- if and (not $connect.pipelines) $value (ne (toString $value) (get $defaults $key)) }}
- connect.{{ $key }}, because connect.pipelines is empty
{{- end }}
{{- end }}
{{- if and (not .networkPolicy.enabled) .networkPolicy.peers }}
- networkPolicy.peers, because networkPolicy.enabled is false
{{- end }}
{{- if and (not .monitoring.enabled) (or .monitoring.labels .monitoring.cluster) }}
- monitoring.labels and monitoring.cluster, because monitoring.enabled is false
{{- end }}
{{- end }}
{{- end }}
