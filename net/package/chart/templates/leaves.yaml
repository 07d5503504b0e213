{{- include "anneal.addDefaults" . }}
{{- if include "anneal.hasLeaves" . }}
{{- $leaves := .Values.leaves }}
{{- $arguments := include "anneal.leafArguments" . }}
{{- $ports := include "anneal.portsOf" $arguments | fromJson }}
{{- $pods := set (include "anneal.selector" . | fromYaml) "app.kubernetes.io/component" "leaf" }}
{{- /* The secret and its one entry, by folder. So a leaf never has the cluster key. */}}
{{- $secrets := dict
    "secret" (list (include "anneal.secret" .) "password")
    "upstream" (list ($leaves.passwordSecret | default (include "anneal.secret" .)) "password") }}
{{- with $leaves.caSecret }}{{ $_ := set $secrets "upstream-ca" (list . "ca.crt") }}{{ end }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "anneal.leafMetadata" . | nindent 2 }}
spec:
  replicas: {{ int $leaves.replicas }}
  # A new leaf is not ready while the site is offline. The old ones then stay, with their copies.
  strategy: {rollingUpdate: {maxUnavailable: 0}}
  selector:
    matchLabels: {{ toJson $pods }}
  template:
    metadata:
      labels: {{ merge dict $pods (.Values.podLabels | default dict) | toJson }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    # No service account is named, since that of the nodes may have a role for the object store.
    spec:
      {{- include "anneal.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ include "anneal.graceSeconds" . }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints: {{- include "anneal.spread" (list .Values $pods) | trim | nindent 8 }}
      containers:
        - name: anneal
          {{- include "anneal.container" . | nindent 10 }}
          args: {{- trim $arguments | nindent 12 }}
          {{- with $leaves.env }}
          env: {{ toJson . }}
          {{- end }}
          ports:
            {{- range $name, $port := $ports }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
          {{- include "anneal.probes" (list $ports .Values.drainSeconds) | nindent 10 }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ $leaves.resources | default .Values.resources | toJson }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- range $folder, $_ := $secrets }}
            - {name: {{ $folder }}, mountPath: /etc/anneal/{{ $folder }}, readOnly: true}
            {{- end }}
            {{- if .Values.tls.secret }}
            - {{ include "anneal.tlsMount" . }}
            {{- end }}
            {{- with $leaves.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- range $folder, $secret := $secrets }}
        - name: {{ $folder }}
          secret: {secretName: {{ first $secret | quote }}, defaultMode: 288, items: [{key: {{ last $secret }}, path: {{ last $secret }}}]}
        {{- end }}
        {{- if .Values.tls.secret }}
        - {{ include "anneal.tlsVolume" . }}
        {{- end }}
        {{- with $leaves.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "anneal.leafMetadata" . | nindent 2 }}
  {{- with dig "service" "annotations" "" $leaves }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ dig "service" "type" "ClusterIP" $leaves }}
  {{- include "anneal.affinity" $leaves.service | nindent 2 }}
  selector: {{ toJson $pods }}
  ports:
    {{- range $name, $port := omit $ports "http" "https" }}
    - {name: {{ $name }}, port: {{ ternary (int $.Values.service.port) $port (eq $name "redis") }}, targetPort: {{ $name }}}
    {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "anneal.leafMetadata" . | nindent 2 }}
spec:
  maxUnavailable: {{ .Values.maxUnavailable }}
  selector:
    matchLabels: {{ toJson $pods }}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "anneal.leafMetadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ toJson $pods }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- range omit $ports (ternary "" "http" (not .Values.tls.only)) }}
        - port: {{ . }}
        {{- end }}
{{- end }}
{{- end }}
