{{- include "anneal.addDefaults" . }}
{{- if .Values.metrics.podMonitor }}
# The operator takes the name of the user only from a secret. A node accepts any name.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "anneal.name" . }}-scrape
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anneal.labels" . | nindent 4 }}
data:
  username: {{ b64enc "prometheus" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "anneal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anneal.labels" . | nindent 4 }}
    {{- with .Values.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    {{- if include "anneal.hasLeaves" . }}
    matchLabels: {{ omit (include "anneal.selector" . | fromYaml) "app.kubernetes.io/component" | toJson }}
    matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [node, leaf]}]
    {{- else }}
    matchLabels: {{- include "anneal.selector" . | nindent 6 }}
    {{- end }}
  podMetricsEndpoints:
    - path: /metrics
      {{- if .Values.tls.only }}
      port: https
      scheme: https
      tlsConfig:
        {{- with .Values.metrics.tlsConfig }}{{ toYaml . | nindent 8 }}{{ else }}
        serverName: {{ include "anneal.name" . }}{{ if .Values.leaves.upstream }}-leaves{{ end }}.{{ .Release.Namespace }}.svc
        ca: {secret: {name: {{ quote .Values.tls.secret }}, key: ca.crt}}
        {{- if eq (include "anneal.text" .Values.tls.authClients) "yes" }}
        cert: {secret: {name: {{ quote .Values.tls.secret }}, key: tls.crt}}
        keySecret: {name: {{ quote .Values.tls.secret }}, key: tls.key}
        {{- end }}
        {{- end }}
      {{- else }}
      port: http
      {{- end }}
      basicAuth:
        username: {name: {{ include "anneal.name" . }}-scrape, key: username}
        password: {name: {{ include "anneal.secret" . | quote }}, key: password}
{{- end }}
{{- if .Values.metrics.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "anneal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anneal.labels" . | nindent 4 }}
    {{- with .Values.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- .Values.metrics.rules | nindent 2 }}
{{- end }}
