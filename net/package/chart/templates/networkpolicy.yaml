{{- if and .Values.networkPolicy (not .Values.join) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "anneal.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anneal.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "anneal.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 6379
        - port: 8001
        {{- with int .Values.clusterClientPort }}
        - port: {{ . }}
        {{- end }}
        {{- with get .Values.options "memcached-port" }}
        - port: {{ int . }}
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{- include "anneal.selector" . | nindent 14 }}
{{- end }}
