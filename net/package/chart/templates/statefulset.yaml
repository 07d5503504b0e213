{{- include "anneal.addDefaults" . }}
{{- if not .Values.leaves.upstream }}
{{- include "anneal.checkGroups" . }}
{{- $ports := include "anneal.ports" . | fromJson }}
{{- range $group := include "anneal.groups" . | fromJsonArray }}
{{- with $ }}
{{- $voters := ternary (int .Values.voters) 0 (and $group.isFirst (not .Values.voterOnly)) }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $group.name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "anneal.labels" . | nindent 4 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ include "anneal.name" . }}-nodes
  # No node is the first: all start together, and one that is stuck holds up no other. Updates still go pod by pod.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ toJson $group.selector }}
  template:
    metadata:
      labels:
        {{- toYaml $group.labels | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "anneal.pod" . | nindent 6 }}
      serviceAccountName: {{ .Values.serviceAccount.name | default (include "anneal.name" .) }}
      terminationGracePeriodSeconds: {{ include "anneal.graceSeconds" . }}
      {{- if .Values.affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else if $group.group }}
      # The nodes of a group hold the only copies of its keys.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ toJson $group.pods }}
      {{- end }}
      topologySpreadConstraints: {{- include "anneal.spread" (list .Values $group.pods) | trim | nindent 8 }}
      containers:
        - name: anneal
          {{- include "anneal.container" . | nindent 10 }}
          {{- with $voters }}
          # Scaling down removes the last pods, so only the first ones vote. Kubernetes reads $$ as one dollar sign.
          command:
            - sh
            - -c
            - '[ "$${POD_NAME##*-}" -lt {{ . }} ] && voter=yes || voter=no; exec anneal-server "$$@" --voter=$$voter'
            - anneal-server
          {{- end }}
          args: {{- include "anneal.arguments" . | trim | nindent 12 }}
            {{- with $group.group }}
            - --group={{ . }}
            {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- if or $voters .Values.gossip.domain }}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- end }}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.objectStore.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            {{- range $name, $port := $ports }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
          {{- include "anneal.probes" (list $ports .Values.drainSeconds) | nindent 10 }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /etc/anneal/secret, readOnly: true}
            {{- if .Values.objectStore.keySecret }}
            - {name: store-key, mountPath: /etc/anneal/store, readOnly: true}
            {{- end }}
            {{- if .Values.tls.secret }}
            - {{ include "anneal.tlsMount" . }}
            {{- end }}
            {{- with .Values.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: secret
          secret:
            secretName: {{ include "anneal.secret" . | quote }}
            defaultMode: 288 # 0440
            items: [{key: password, path: password}, {key: cluster-key, path: cluster-key}]
        {{- with .Values.objectStore.keySecret }}
        - name: store-key
          secret: {secretName: {{ quote . }}, defaultMode: 288, items: [{key: key, path: key}]}
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - {name: data, emptyDir: {}}
        {{- end }}
        {{- if .Values.tls.secret }}
        - {{ include "anneal.tlsVolume" . }}
        {{- end }}
        {{- with .Values.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- if .Values.persistence.enabled }}
  # Volumes stay, since after scaling to 0 they hold the only copies.
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ include "anneal.text" .Values.persistence.size | quote }}}}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
