{{- include "anneal.addDefaults" . }}
{{- if not .Values.leaves.upstream }}
{{- $ports := include "anneal.ports" . | fromJson -}}
# For clients: the nodes that are ready. sessionAffinity keeps each client on one of them.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anneal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anneal.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- include "anneal.affinity" .Values.service | nindent 2 }}
  selector: {{- include "anneal.selector" . | nindent 4 }}
  ports:
    {{- if $ports.redis }}
    - {name: redis, port: {{ int .Values.service.port }}, targetPort: redis}
    {{- end }}
    {{- /* A target by name leaves out the pods that an upgrade has not given the port yet. */}}
    {{- range $name, $port := omit $ports "redis" "gossip" "http" "https" }}
    {{- if not (and $ports.redis (hasSuffix "-tls" $name) (eq (int $port) (int $.Values.service.port))) }}{{/* service.port keeps its meaning */}}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
    {{- end }}
---
# For nodes: all of them. A node is ready only after it has met the others, so they must find each other before that.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "anneal.name" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anneal.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "anneal.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := $ports }}
    - {name: {{ $name }}, port: {{ $port }}}
    {{- end }}
{{- end }}
