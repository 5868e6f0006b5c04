{{- range $key, $worker := .Values.workers }}
{{- $name := printf "%s-connect-%s" (include "relevo.name" $) $key }}
{{- /* Another name than the brokers' keeps workers out of their services and disruption budget. */}}
{{- $selector := dict "app.kubernetes.io/name" "relevo-connect" "app.kubernetes.io/instance" $.Release.Name "app.kubernetes.io/component" $key }}
{{- $labels := merge (dict) $selector (include "relevo.labels" $ | fromYaml) }}
{{- $files := merge (dict "pipelines.yaml" .pipelines) (.files | default dict) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
data: {{- toYaml $files | nindent 2 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  replicas: {{ dig "replicas" 1 $worker | int }}
  # A worker with a wrong file exits within this time, so it does not replace a running one.
  minReadySeconds: 10
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $labels (.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ toJson $files | sha256sum | quote }}
    spec:
      serviceAccountName: {{ .serviceAccountName | default "default" | quote }}
      {{- include "relevo.podDefaults" $ | nindent 6 }}
      containers:
        - name: worker
          image: {{ .image | default (include "relevo.image" $) | quote }}
          {{- include "relevo.containerDefaults" $ | nindent 10 }}
          command: [relevo, connect, run, /etc/relevo-connect/pipelines.yaml]
          env: {{- include "relevo.env" (list (include "relevo.workerEnv" $) .env) | nindent 12 }}
          ports:
            - { name: http, containerPort: 9094, protocol: TCP }
          readinessProbe:
            {{- include "relevo.workerProbe" "/readyz" | nindent 12 }}
            # The first probe comes when the port is open, and before minReadySeconds are over.
            initialDelaySeconds: 5
            periodSeconds: 10
          livenessProbe:
            {{- include "relevo.workerProbe" "/healthz" | nindent 12 }}
            # A transform may block the event loop, so only minutes without an answer count.
            periodSeconds: 30
            failureThreshold: 6
          {{- with pick $worker "envFrom" "resources" }}
          {{- toYaml . | nindent 10 }}
          {{- end }}
          volumeMounts:
            - { name: pipelines, mountPath: /etc/relevo-connect, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- if ($.Values.tls).secret }}
            - { name: tls, mountPath: /etc/relevo-tls, readOnly: true }
            {{- end }}
            {{- with .volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: pipelines
          configMap:
            name: {{ $name }}
        - name: tmp
          emptyDir: {}
        {{- if ($.Values.tls).secret }}
        {{- include "relevo.securityVolumes" (dict "Values" (dict "tls" $.Values.tls) "keys" (list "ca.crt")) | nindent 8 }}
        {{- end }}
        {{- with .volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
{{- if and .Values.workers .Values.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "relevo.name" . }}-connect
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "relevo.labelsWith" (list . .Values.metrics.serviceMonitor.labels) | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: relevo-connect
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
      relabelings:
        # The alerts take every target of a job whose name begins with relevo for a broker.
        - action: replace
          targetLabel: job
          replacement: connect/{{ .Release.Namespace }}/{{ include "relevo.name" . }}
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
{{- end }}

{{- /*
A worker's image may be older than the chart, and then opens no port. So the port is given as a
variable, which such an image ignores, and a refused connection passes, which httpGet would not.
*/}}
{{- define "relevo.workerProbe" -}}
exec:
  command:
    - node
    - -e
    - >-
      require('http').get('http://127.0.0.1:9094{{ . }}', (answer) => answer.pipe(process.stdout) &&
      (process.exitCode = answer.statusCode === 200 ? 0 : 1)).on('error', (error) =>
      process.exit(error.code === 'ECONNREFUSED' ? 0 : 1))
timeoutSeconds: 10
{{- end }}

{{- define "relevo.workerEnv" -}}
- name: RELEVO_CONNECT_HTTP
  value: '9094'
- name: RELEVO_BOOTSTRAP
  value: {{ include "relevo.bootstrap" $ }}
{{- if ($.Values.tls).secret }}
- name: RELEVO_CA
  value: /etc/relevo-tls/ca.crt
{{- end }}
{{- end }}
