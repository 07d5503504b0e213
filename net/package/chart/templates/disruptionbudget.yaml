{{- include "anneal.addDefaults" . }}
{{- if not .Values.leaves.upstream }}
{{- range $group := include "anneal.groups" . | fromJsonArray }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $group.name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "anneal.labels" $ | nindent 4 }}
spec:
  maxUnavailable: {{ if and $group.isFirst (int $.Values.voters) }}{{ include "anneal.votersUnavailable" $ }}{{ else }}{{ $.Values.maxUnavailable }}{{ end }}
  selector:
    matchLabels: {{ toJson $group.pods }}
{{- end }}
{{- end }}
