# For clients: the nodes that are ready.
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
  selector: {{- include "anneal.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: {{ int .Values.service.port }}, targetPort: redis}
    {{- with int .Values.clusterClientPort }}
    - {name: cluster, port: {{ . }}}
    {{- end }}
    {{- with get .Values.options "memcached-port" }}
    - {name: memcached, port: {{ int . }}}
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
    - {name: redis, port: 6379}
    - {name: gossip, port: 16379}
    - {name: http, port: 8001}
