{{- $name := include "relevo.name" . -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $before := max (int .Values.scaleDownFrom) (dig "spec" "replicas" 0 $running) -}}
{{- if gt $before (int .Values.replicas) -}}
# Empties and removes the brokers that this upgrade takes away. Their pods go only if it succeeds.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-scale-down
  labels: {{- include "relevo.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    # Without the brokers' labels, which would make the pod a target of their services.
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext: {{- include "relevo.podSecurityContext" . | nindent 8 }}
      {{- if (.Values.tls).secret }}
      volumes: {{- include "relevo.securityVolumes" (dict "Values" .Values "keys" (list "ca.crt")) | nindent 8 }}
      {{- end }}
      containers:
        - name: decommission
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: RELEVO_BOOTSTRAP
              value: {{ $name }}.{{ .Release.Namespace }}:9093
          {{- if (.Values.tls).secret }}
            {{- include "relevo.securityEnv" . | nindent 12 }}
          volumeMounts: {{- include "relevo.securityMounts" . | nindent 12 }}
          {{- end }}
          {{- with (.Values.scaleDownJob).resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          command:
            - sh
            - -ec
            - |
              leaving() {
                relevo cluster status --json |
                  node -p 'JSON.parse(fs.readFileSync(0)).brokers.map(({ id }) => id).filter((id) => id >= {{ int .Values.replicas }}).join(" ")'
              }
              # All begin first, so that no replica moves to a broker that goes next.
              ids=$(leaving)
              for id in $ids; do relevo cluster decommission "$id" --no-wait; done
              while [ -n "$ids" ]; do
                relevo cluster moves
                sleep 5
                ids=$(leaving)
              done
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
{{- end }}
