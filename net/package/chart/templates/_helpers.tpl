{{/* The name of all objects. The name of a StatefulSet may have 52 characters, and suffixes need room. */}}
{{- define "anneal.name" -}}
{{- ternary .Release.Name (printf "%s-anneal" .Release.Name) (contains "anneal" .Release.Name) | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{/* The name of the headless service, which stands for all nodes. */}}
{{- define "anneal.domain" -}}
{{ include "anneal.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* `helm upgrade --reuse-values` brings the values of an older chart, which lack these. */}}
{{- define "anneal.addDefaults" -}}
{{- $_ := set .Values "tls" (merge (.Values.tls | default dict) (dict "port" 6380 "authClients" "no")) }}
{{- $_ := set .Values "gossip" (.Values.gossip | default dict) }}
{{- $_ := set .Values "leaves" (merge (.Values.leaves | default dict) (dict "options" dict)) }}
{{- end }}

{{/* All connections of a client go to one pod, so that it reads its own writes. Kubernetes allows no longer timeout. */}}
{{- define "anneal.affinity" -}}
{{- $affinity := dig "sessionAffinity" "" (. | default dict) | default "ClientIP" -}}
sessionAffinity: {{ $affinity }}
{{- if eq $affinity "ClientIP" }}
sessionAffinityConfig: {clientIP: {timeoutSeconds: 86400}}
{{- end }}
{{- end }}

{{- define "anneal.secret" -}}
{{ .Values.existingSecret | default (include "anneal.name" .) }}
{{- end }}

{{- define "anneal.selector" -}}
app.kubernetes.io/name: anneal
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: node
{{- end }}

{{/* The groups, as JSON. The first one has the objects of a release without groups, whose selector cannot change. That selector also matches
the pods of the other groups, which does no harm: a StatefulSet takes only pods with its own name. */}}
{{- define "anneal.groups" -}}
{{- $count := int .Values.groups }}
{{- if or (lt $count 0) (gt $count 200) (ne (toString $count) (include "anneal.text" .Values.groups | default "0")) }}
{{- fail "groups must be a number from 0 to 200" }}
{{- end }}
{{- $name := include "anneal.name" . }}
{{- $all := include "anneal.selector" . | fromYaml }}
{{- $groups := list }}
{{- range $i := until (int (max $count 1)) }}
{{- $group := ternary (printf "g%d" (add1 $i)) "" (gt $count 0) }}
{{- $labels := merge (ternary (dict "anneal/group" $group) dict (gt $count 0)) $all }}
{{- $groups = append $groups (dict
    "group" $group
    "isFirst" (not $i)
    "name" (ternary $name (printf "%s-%s" (include "anneal.stem" $) $group) (not $i))
    "labels" $labels
    "selector" (ternary $all $labels (not $i))
    "pods" (ternary $labels $all (gt $count 1))) }}
{{- end }}
{{- toJson $groups }}
{{- end }}

{{/* Leaves room for the name of a group. */}}
{{- define "anneal.stem" -}}
{{ include "anneal.name" . | trunc 47 | trimSuffix "-" }}
{{- end }}

{{/* Nodes without a group must never meet a second group. `helm template` sees no release, and so checks nothing. */}}
{{- define "anneal.checkGroups" -}}
{{- $first := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "anneal.name" .) }}
{{- $second := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-g2" (include "anneal.stem" .)) }}
{{- if and $second (not (int .Values.groups)) }}{{ fail "the release has several groups: drain the others, and set groups to 1" }}{{ end }}
{{- if and $first (not $second) (gt (int .Values.groups) 1) }}
{{- $isSeen := eq (int $first.metadata.generation) (int $first.status.observedGeneration) }}
{{- $isRolledOut := and $isSeen (eq (int $first.status.updatedReplicas) (int $first.status.replicas)) }}
{{- if not (and $isRolledOut (hasKey $first.spec.template.metadata.labels "anneal/group")) }}
{{- fail "set groups to 1 first, and wait until all pods are replaced: the nodes need their group before they meet a second one" }}
{{- end }}
{{- end }}
{{- end }}

{{- define "anneal.labels" -}}
app.kubernetes.io/name: anneal
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* maxUnavailable for the group with the voters: at most a minority of them. With one or two voters it is 1, or no drain could end. */}}
{{- define "anneal.votersUnavailable" -}}
{{- $text := include "anneal.text" .Values.maxUnavailable }}
{{- if not (regexMatch "^[0-9]+%?$" $text) }}{{ fail "maxUnavailable must be a number, or a percentage such as 25%" }}{{ end }}
{{- $pods := trimSuffix "%" $text | atoi }}
{{- if hasSuffix "%" $text }}{{ $pods = div (add (mul $pods (int .Values.replicas)) 99) 100 }}{{ end }}
{{- min $pods (max 1 (div (sub (int .Values.voters) 1) 2)) }}
{{- end }}

{{- define "anneal.graceSeconds" -}}
{{ add .Values.drainSeconds .Values.shutdownTimeoutSeconds .Values.closeSeconds }}
{{- end }}

{{/* What the pods of the nodes and of the job have in common. */}}
{{- define "anneal.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* Spreads pods over machines and zones. Takes a list: the values, and the labels of these pods. */}}
{{- define "anneal.spread" -}}
{{- with (first .).topologySpreadConstraints }}
{{- toYaml . }}
{{- else }}
{{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
- topologyKey: {{ . }}
  maxSkew: 1
  whenUnsatisfiable: ScheduleAnyway
  labelSelector:
    matchLabels: {{ toJson (last $) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "anneal.container" -}}
image: {{ required "set image to where you have pushed the image of `make image`" .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
{{- end }}

{{/* A value of YAML as the server reads it. YAML makes a boolean of `yes`, and Helm would print 86400000 as 8.64e+07. */}}
{{- define "anneal.text" -}}
{{- if kindIs "bool" . }}{{ ternary "yes" "no" . }}
{{- else if kindIs "float64" . }}{{ toJson . }}
{{- else if kindIs "slice" . }}{{ range $i, $item := . }}{{ if $i }} {{ end }}{{ include "anneal.text" $item }}{{ end }}
{{- else if not (kindIs "invalid" .) }}{{ . }}
{{- end }}
{{- end }}

{{/* The bytes of a quantity such as 1.5Gi. */}}
{{- define "anneal.bytes" -}}
{{- $text := include "anneal.text" . }}
{{- $number := regexFind "^[0-9]+([.][0-9]+)?" $text }}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $unit := get $units (trimPrefix $number $text) }}
{{- if not (and $number $unit) }}{{ fail (printf "resources.limits.memory: %s is not a size such as 512Mi or 2G" $text) }}{{ end }}
{{- mulf $number $unit | int64 }}
{{- end }}

{{/* Adds the limits of memory to options. Takes a list: the options, the resources and maxmemoryPercent. */}}
{{- define "anneal.setMemory" -}}
{{- $options := first . }}
{{- $share := last . }}
{{- with (index . 1 | default dict | dig "limits" "memory" "") }}
{{- $limit := include "anneal.bytes" . | int64 }}
{{- $percent := int $share }}
{{- if or (lt $percent 0) (gt $percent 90) }}{{ fail "maxmemoryPercent must be auto, or from 0 to 90" }}{{ end }}
{{- $most := div (mul $limit $percent) 100 }}
{{- if eq (toString $share) "auto" }}
{{- if lt $limit 67108864 }}{{ fail "resources.limits.memory must be at least 64Mi" }}{{ end }}
{{- $most = div (mul (sub (div (mul $limit 85) 100) 41943040) 4) 5 }}
{{- end }}
{{- $_ := set $options "maxmemory" $most }}
{{- $_ := set $options "maxmemory-clients" (div $limit 10) }}
{{- end }}
{{- end }}

{{/* The probes of a container, and its wait before it stops. Takes a list: the ports and drainSeconds. */}}
{{- define "anneal.probes" -}}
{{- $probed := ternary "port: http" "port: https, scheme: HTTPS" (hasKey (first .) "http") -}}
# /healthz also answers while the node loads its data, so a long start is not taken for a failure.
startupProbe:
  httpGet: {path: /healthz, {{ $probed }}}
  periodSeconds: 1
  timeoutSeconds: 3
  failureThreshold: 120
livenessProbe:
  httpGet: {path: /healthz, {{ $probed }}}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, {{ $probed }}}
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 2
{{- with int (last .) }}
lifecycle:
  preStop:
    exec: {command: [sleep, {{ quote . }}]}
{{- end }}
{{- end }}

{{- define "anneal.checkVoterOnly" -}}
{{- if not .join }}{{ fail "voterOnly needs join: the addresses of the releases that hold the merged keys" }}{{ end }}
{{- if int .groups }}{{ fail "voterOnly pods are in no group: set groups only in the other releases" }}{{ end }}
{{- if or (int .clusterClientPort) (int .tls.clusterClientPort) }}{{ fail "voterOnly pods own no slots: set clusterClientPort only in the other releases" }}{{ end }}
{{- if lt (int .voters) (max 1 (int .replicas)) }}{{ fail "all voterOnly pods vote: set replicas and voters to the same number, usually 1" }}{{ end }}
{{- if not (get .options "voters") }}{{ fail "voterOnly needs options.voters: the number of voters in all releases" }}{{ end }}
{{- end }}

{{/* The arguments of a node, as a list of YAML. */}}
{{- define "anneal.arguments" -}}
{{- $v := .Values }}
{{- if and $v.join (not $v.region) }}{{ fail "join needs region: each release of a cluster has a region of its own" }}{{ end }}
{{- $fixed := dict
    "port" 6379
    "gossip-port" 16379
    "http-port" 8001
    "dir" "/data"
    "appendonly" $v.persistence.enabled
    "join" (prepend $v.join (include "anneal.domain" .) | join ",")
    "region" $v.region
    "shutdown-timeout" $v.shutdownTimeoutSeconds
    "requirepass-file" "/etc/anneal/secret/password"
    "cluster-key-file" "/etc/anneal/secret/cluster-key" }}
{{- range $name, $value := include "anneal.tlsOptions" $v | fromJson }}{{ $_ := set $fixed $name $value }}{{ end }}
{{- with $v.gossip.domain }}
{{- if not $v.region }}{{ fail "gossip.domain needs region: each release of a cluster has a region of its own" }}{{ end }}
{{- $_ := set $fixed "gossip-advertise" (printf "$(POD_NAME).%s:16379" .) }}
{{- end }}
{{- with int $v.groups }}{{ $_ := set $fixed "groups" . }}{{ end }}
{{- if $v.voterOnly }}{{ include "anneal.checkVoterOnly" $v }}{{ $_ := set $fixed "voter" "only" }}{{ end }}
{{- with int $v.clusterClientPort }}
{{- if or (lt . 1024) (gt . 65535) (has . (list 6379 16379 8001 (int $v.service.port))) }}
{{- fail "clusterClientPort must be a port from 1024 to 65535 that the nodes and the service do not use otherwise" }}
{{- end }}
{{- $_ := set $fixed "cluster-client-port" . }}
{{- end }}
{{- range $name, $_ := $v.options }}
{{- if or (hasKey $fixed $name) (has $name (list "requirepass" "object-store-secret-access-key" "node-id" "daemonize" "voter" "group" "groups")) }}
{{- fail (printf "options.%s cannot be set: the chart decides it, from its other values and its secrets" $name) }}
{{- end }}
{{- end }}
{{- if and (get $v.options "save") (not $v.persistence.enabled) }}{{ fail "options.save needs persistence.enabled" }}{{ end }}
{{- if and (get $v.options "ssd-max-size") (not $v.persistence.enabled) }}
{{- fail "options.ssd-max-size needs persistence.enabled: a node with an SSD stays a member, so it must come back with its id" }}
{{- end }}
{{- $voters := int $v.voters }}
{{- if and $voters (not $v.persistence.enabled) }}{{ fail "voters needs persistence.enabled: a voter must keep its log" }}{{ end }}
{{- if and (int $v.replicas) (lt (int $v.replicas) $voters) }}
{{- fail "replicas is below voters: send ANNEAL VOTER REMOVE for the last pods, then lower both" }}
{{- end }}
{{- if and (or (get $v.options "decided-keys") (hasKey $v.options "decided-databases")) (not $voters) (not $v.join) }}
{{- fail "decided keys need voters, or a join to a release that has them" }}
{{- end }}

{{- $options := dict "bind" "0.0.0.0 -::" "gossip-bind" "$(POD_IP)" "http-bind" (ternary "::" "0.0.0.0" $v.ipv6) }}
{{- include "anneal.setMemory" (list $options $v.resources $v.maxmemoryPercent) }}
{{- if not $v.persistence.enabled }}{{ $_ := set $options "save" "" }}{{ end }}
{{- if get $v.options "ssd-max-size" }}{{ $_ := set $options "ssd-dir" "/data/ssd" }}{{ end }}
{{- if $v.gossip.domain }}{{ $_ := set $options "replica-announce-ip" "$(POD_IP)" }}{{ end }}
{{- with $voters }}{{ $_ := set $options "voters" . }}{{ end }}
{{- if $v.objectStore.url }}
{{- $_ := set $options "object-store" $v.objectStore.url }}
{{- $_ := set $options "object-store-keep" 86400 }}
{{- with $v.objectStore.endpoint }}{{ $_ := set $options "object-store-endpoint" . }}{{ end }}
{{- with $v.objectStore.region }}{{ $_ := set $options "object-store-region" . }}{{ end }}
{{- end }}
{{- if $v.objectStore.keySecret }}{{ $_ := set $options "object-store-key-file" "/etc/anneal/store/key" }}{{ end }}
{{- range $name, $value := $v.options }}{{ $_ := set $options $name $value }}{{ end }}
{{- range $name, $value := $fixed }}{{ if include "anneal.text" $value }}{{ $_ := set $options $name $value }}{{ end }}{{ end }}
{{- range $name, $value := $options }}
- {{ printf "--%s=%s" $name (include "anneal.text" $value) | quote }}
{{- end }}
{{- end }}
