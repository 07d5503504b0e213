{{- include "anneal.addDefaults" . }}
{{- if and .Values.networkPolicy (not .Values.leaves.upstream) (or .Values.gossip.sourceRanges (not (or .Values.join .Values.gossip.domain))) }}
{{- $ports := include "anneal.ports" . | fromJson }}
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
        {{- /* With tls.only, plain HTTP is only for the kubelet, which no policy stops. */}}
        {{- range omit $ports "gossip" (ternary "" "http" (not .Values.tls.only)) }}
        - port: {{ . }}
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{- include "anneal.selector" . | nindent 14 }}
    {{- with .Values.gossip.sourceRanges }}
    - ports:
        - port: {{ $ports.gossip }}
      from:
        {{- range . }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
    {{- end }}
{{- end }}
