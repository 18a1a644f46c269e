{{- $security := include "meridian.security" . | fromJson }}
{{- if $security.issuer }}
{{- $name := include "meridian.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- /* The wildcard covers any nodes.count. The loopback names are for `kubectl port-forward`. */}}
{{- $loopback := list "localhost" "127.0.0.1" "::1" }}
{{- $hosts := dict
  "node" (prepend $loopback (printf "*.%s" (include "meridian.domain" .)))
  "router" (concat (list $name $service (print $service ".svc")) (.Values.tls.routerHosts | default list) $loopback)
  "admin" list }}
{{- range $role, $secret := $security.secrets }}
{{- $names := list }}
{{- $addresses := list }}
{{- range get $hosts $role | uniq }}
  {{- if regexMatch "^[0-9.]+$|:" . }}
    {{- $addresses = append $addresses . }}
  {{- else }}
    {{- $names = append $names . }}
  {{- end }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $role }}
  labels:
    {{- include "meridian.labels" (list $ $role) | nindent 4 }}
spec:
  secretName: {{ $secret }}
  issuerRef:
    {{- toYaml $security.issuer | nindent 4 }}
  # Meridian takes the common name as the role.
  commonName: {{ $role }}
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
    rotationPolicy: Always
  usages:
    - digital signature
    - client auth
  {{- if $names }}
    - server auth
  dnsNames:
    {{- toYaml $names | nindent 4 }}
  ipAddresses:
    {{- toYaml $addresses | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}
