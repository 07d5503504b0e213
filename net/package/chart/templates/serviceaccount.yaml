{{- include "anneal.addDefaults" . }}
{{- if not (or .Values.serviceAccount.name .Values.leaves.upstream) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "anneal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anneal.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
{{- end }}
