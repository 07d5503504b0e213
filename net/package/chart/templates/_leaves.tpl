{{/* Empty if the release has no leaves. */}}
{{- define "anneal.hasLeaves" -}}
{{- $count := include "anneal.text" .Values.leaves.replicas | default "0" }}
{{- if not (regexMatch "^[0-9]+$" $count) }}{{ fail "leaves.replicas must be a number" }}{{ end }}
{{- if or (atoi $count) .Values.leaves.upstream }}yes{{ end }}
{{- end }}

{{/* Takes the values. */}}
{{- define "anneal.checkLeaves" -}}
{{- if .leaves.upstream }}
{{- if int .replicas }}{{ fail "leaves.upstream is for a release of only leaves: set replicas to 0, and leaves.replicas to their number" }}{{ end }}
{{- if .options }}{{ fail "a release of only leaves takes its options from leaves.options" }}{{ end }}
{{- else if and .leaves.tls (not .tls.secret) }}
{{- fail "leaves.tls needs tls.secret, so that the nodes have a port with TLS" }}
{{- end }}
{{- if and (or .leaves.upstream (ne (.leaves.user | default "default" | toString) "default")) (not .leaves.passwordSecret) }}
{{- fail "set leaves.passwordSecret to the name of a secret with the `password` of leaves.user" }}
{{- end }}
{{- if and .leaves.caSecret (not .leaves.tls) }}{{ fail "leaves.caSecret needs leaves.tls" }}{{ end }}
{{- end }}

{{/* The options by which a leaf dials, as JSON. With TLS, it dials the name that the nodes' certificate has. */}}
{{- define "anneal.upstreamOptions" -}}
{{- $v := .Values }}
{{- $service := printf "%s.%s.svc" (include "anneal.name" .) .Release.Namespace }}
{{- $options := dict "upstream" (printf "%s.%s:%d" $service $v.clusterDomain (int $v.service.port)) "upstream-tls" false }}
{{- if $v.leaves.upstream }}
{{- $options = dict "upstream" (join "," $v.leaves.upstream) "upstream-tls" ($v.leaves.tls | default false) }}
{{- else if or $v.leaves.tls $v.tls.only }}
{{- $options = dict "upstream" (printf "%s:%d" $service (int $v.tls.port)) "upstream-tls" true "tls-ca-cert-file" "/etc/anneal/tls/ca.crt" }}
{{- end }}
{{- if $v.leaves.caSecret }}{{ $_ := set $options "tls-client-ca-cert-file" "/etc/anneal/upstream-ca/ca.crt" }}{{ end }}
{{- $_ := set $options "upstream-user" ($v.leaves.user | default "default") }}
{{- $_ := set $options "upstream-password-file" "/etc/anneal/upstream/password" }}
{{- toJson $options }}
{{- end }}

{{/* The arguments of a leaf, as a list of YAML. The image of 0.5.0 turns appendonly on. */}}
{{- define "anneal.leafArguments" -}}
{{- $v := .Values }}
{{- include "anneal.checkLeaves" $v }}
{{- $fixed := dict "port" 6379 "http-port" 8001 "appendonly" false "requirepass-file" "/etc/anneal/secret/password" }}
{{- $tls := include "anneal.tlsOptions" (dict "tls" (omit $v.tls "clusterClientPort") "service" $v.service "options" $v.leaves.options) }}
{{- range list $tls (include "anneal.upstreamOptions" .) }}
{{- range $name, $value := fromJson . }}{{ $_ := set $fixed $name $value }}{{ end }}
{{- end }}
{{- $options := dict "bind" "0.0.0.0 -::" "http-bind" (ternary "::" "0.0.0.0" $v.ipv6) }}
{{- include "anneal.setMemory" (list $options ($v.leaves.resources | default $v.resources) $v.maxmemoryPercent) }}
{{- range $name, $value := $v.leaves.options }}
{{- if or (hasKey $fixed $name) (has $name (list "requirepass" "daemonize")) }}
{{- fail (printf "leaves.options.%s cannot be set: the chart decides it, from its other values and its secrets" $name) }}
{{- end }}
{{- $_ := set $options $name $value }}
{{- end }}
{{- range $name, $value := $fixed }}{{ $_ := set $options $name $value }}{{ end }}
{{- range $name, $value := $options }}
- {{ printf "--%s=%s" $name (include "anneal.text" $value) | quote }}
{{- end }}
{{- end }}

{{- define "anneal.leafMetadata" -}}
name: {{ include "anneal.name" . }}-leaves
namespace: {{ .Release.Namespace | quote }}
labels: {{- include "anneal.labels" . | nindent 2 }}
{{- end }}
