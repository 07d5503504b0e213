{{- define "anneal.checkTls" -}}
{{- if not (has (include "anneal.text" .tls.authClients) (list "no" "yes" "optional")) }}{{ fail "tls.authClients must be no, yes or optional" }}{{ end }}
{{- if and (not .tls.secret) (or .tls.only (int .tls.clusterClientPort) (ne (include "anneal.text" .tls.authClients) "no")) }}
{{- fail "TLS needs tls.secret: the name of a secret with tls.crt and tls.key" }}
{{- end }}
{{- if .tls.secret }}
{{- $taken := ternary (int .service.port) 0 (not .tls.only) }}
{{- range append (compact (list (int .tls.clusterClientPort))) (int .tls.port) }}
{{- if or (lt . 1024) (gt . 65535) (eq . $taken) }}{{ fail "the ports of tls must be from 1024 to 65535, and differ from service.port" }}{{ end }}
{{- end }}
{{- end }}
{{- if and .tls.only (or (int .clusterClientPort) (int (get .options "memcached-port")) (int (get .options "rest-port")) (int (get .options "sentinel-port"))) }}
{{- fail "tls.only allows no port without TLS: use tls.clusterClientPort, options.memcached-tls-port, options.rest-tls-port and options.sentinel-tls-port" }}
{{- end }}
{{- end }}

{{/* The options that follow from `tls`, as JSON. Takes the values. The kubelet has no client certificate, so its probes may need plain HTTP. */}}
{{- define "anneal.tlsOptions" -}}
{{- include "anneal.checkTls" . }}
{{- $options := dict }}
{{- $auth := include "anneal.text" .tls.authClients }}
{{- if .tls.secret }}
{{- $options = dict "tls-port" (int .tls.port) "tls-auth-clients" $auth "tls-cert-file" "/etc/anneal/tls/tls.crt" "tls-key-file" "/etc/anneal/tls/tls.key" }}
{{- end }}
{{- if and (ne $auth "no") (not (hasKey .options "tls-ca-cert-file")) }}{{ $_ := set $options "tls-ca-cert-file" "/etc/anneal/tls/ca.crt" }}{{ end }}
{{- with int .tls.clusterClientPort }}{{ $_ := set $options "cluster-client-tls-port" . }}{{ end }}
{{- if .tls.only }}
{{- $_ := set $options "port" 0 }}
{{- $_ := set $options "http-tls-port" 8443 }}
{{- if ne $auth "yes" }}{{ $_ := set $options "http-port" 0 }}{{ end }}
{{- end }}
{{- toJson $options }}
{{- end }}

{{- define "anneal.ports" -}}
{{ include "anneal.arguments" . | include "anneal.portsOf" }}
{{- end }}

{{/* The ports of a pod by their names, as JSON. Takes its arguments, so those of `options` count, too. */}}
{{- define "anneal.portsOf" -}}
{{- $names := dict
    "port" "redis" "tls-port" "redis-tls"
    "cluster-client-port" "cluster" "cluster-client-tls-port" "cluster-tls"
    "memcached-port" "memcached" "memcached-tls-port" "memcached-tls"
    "rest-port" "rest" "rest-tls-port" "rest-tls"
    "sentinel-port" "sentinel" "sentinel-tls-port" "sentinel-tls"
    "http-port" "http" "http-tls-port" "https"
    "gossip-port" "gossip" }}
{{- $ports := dict }}
{{- range fromYamlArray . }}
{{- $option := trimPrefix "--" . | splitn "=" 2 }}
{{- $port := atoi $option._1 }}
{{- if and (hasKey $names $option._0) $port }}
{{- if has $port (values $ports) }}{{ fail (printf "port %d is used twice: give %s another one" $port $option._0) }}{{ end }}
{{- $_ := set $ports (get $names $option._0) $port }}
{{- end }}
{{- end }}
{{- toJson $ports }}
{{- end }}

{{/* The whole secret is mounted, since it may lack ca.crt. */}}
{{- define "anneal.tlsVolume" -}}
{name: anneal-tls, secret: {secretName: {{ quote .Values.tls.secret }}, defaultMode: 288}}
{{- end }}

{{- define "anneal.tlsMount" -}}
{name: anneal-tls, mountPath: /etc/anneal/tls, readOnly: true}
{{- end }}
