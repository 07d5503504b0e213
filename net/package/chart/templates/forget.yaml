{{- include "anneal.addDefaults" . }}
{{- if and .Values.persistence.enabled .Values.persistence.forgetRemoved (not .Values.leaves.upstream) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "anneal.name" . }}-forget
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anneal.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: {{ include "anneal.graceSeconds" . | add 240 }}
  template:
    metadata:
      labels: {{- include "anneal.labels" . | nindent 8 }}
    spec:
      {{- include "anneal.pod" . | nindent 6 }}
      restartPolicy: Never
      {{- if .Values.tls.only }}
      volumes: [{{ include "anneal.tlsVolume" . }}]
      {{- end }}
      containers:
        - name: forget
          {{- include "anneal.container" . | nindent 10 }}
          {{- /* Kubernetes reads $$ as one dollar sign, and would take $(...) for a variable of its own. */}}
          command: [sh, -c, {{ .Files.Get "forget.sh" | replace "$" "$$" | toJson }}]
          env:
            - name: SETS
              value: "{{ range include "anneal.groups" . | fromJsonArray }}{{ .name }} {{ end }}"
            - {name: DOMAIN, value: {{ include "anneal.domain" . | quote }}}
            - {name: REPLICAS, value: {{ int .Values.replicas | quote }}}
            - {name: REGION, value: {{ quote .Values.region }}}
            - name: REDISCLI_AUTH
              valueFrom: {secretKeyRef: {name: {{ include "anneal.secret" . | quote }}, key: password}}
          {{- if .Values.tls.only }}
            - {name: TLS_PORT, value: {{ int .Values.tls.port | quote }}}
            - {name: TLS_AUTH, value: {{ include "anneal.text" .Values.tls.authClients | quote }}}
          volumeMounts: [{{ include "anneal.tlsMount" . }}]
          {{- end }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 32Mi}
{{- end }}
