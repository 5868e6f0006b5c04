{{- include "relevo.check" . -}}
{{- $any := include "relevo.anyHost" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "relevo.name" . }}
  labels: {{- include "relevo.labels" . | nindent 4 }}
data:
  relevo.yaml: |
    cluster.id: {{ .Values.clusterId | default (include "relevo.name" .) | quote }}
    log.dir: /var/lib/relevo
    controller.quorum.voters: {{ include "relevo.voters" . | quote }}
    {{- if .Values.external.enabled }}
    listener.grpc: inside://{{ $any }}:9093,outside://{{ $any }}:19093
    {{- else }}
    listener.grpc: inside://{{ $any }}:9093
    {{- end }}
    {{- if (.Values.mqtt).enabled }}
    listener.mqtt: outside://{{ $any }}:1883
    {{- end }}
    # The internal services are only on the inside listener, for brokers that know the secret.
    inter.broker.listener.name: inside
    cluster.listener.names: inside
    cluster.secret.file: /tmp/cluster-secret
    {{- if (.Values.tls).secret }}
    {{- include "relevo.securitySettings" . | nindent 4 }}
    {{- end }}
    {{- with include "relevo.archiveSettings" . }}
    {{- . | nindent 4 }}
    {{- end }}
    {{- range $key, $value := .Values.settings }}
    {{ $key }}: {{ $value | toString | quote }}
    {{- end }}
  # The settings that differ between brokers come from the pod's name.
  start.sh: |
    set -eu
    # Older images reject the mounted file, because the group can read it. /tmp is in memory.
    (umask 077 && cat /etc/relevo-secret/cluster >/tmp/cluster-secret)
    {{- if (.Values.auth).adminSecret }}
    (umask 077 && cat /etc/relevo-admin/password >/tmp/admin-password)
    {{- end }}
    # A new pod on the volume of a decommissioned broker: the cluster grows again. The marker goes last.
    if [ -e /var/lib/relevo/decommissioned ] && [ ! -e /tmp/started ]; then
      find /var/lib/relevo -mindepth 1 -maxdepth 1 ! -name decommissioned ! -name lost+found -exec rm -r {} +
      rm /var/lib/relevo/decommissioned
    fi
    touch /tmp/started
    ordinal="${HOSTNAME##*-}"
    roles=broker
    if [ "$ordinal" -lt 3 ]; then roles=broker,controller; fi
    advertised="inside://$HOSTNAME.{{ include "relevo.domain" . }}:9093"
    # The image has variables for listener.kafka and listener.http, which override the file.
    {{- if .Values.external.enabled }}
    advertised="$advertised,outside://{{ include "relevo.externalHost" . }}:$(({{ int .Values.external.firstNodePort }} + ordinal))"
    set -- --set "listener.kafka=inside://{{ $any }}:9092,outside://{{ $any }}:29092" \
      --set "advertised.kafka=outside://{{ include "relevo.externalHost" . }}:$(({{ int .Values.external.firstKafkaNodePort }} + ordinal))"
    {{- else }}
    set -- --set "listener.kafka=inside://{{ $any }}:9092"
    {{- end }}
    exec relevo broker --config /etc/relevo/relevo.yaml --set "listener.http={{ $any }}:9094" \
      --set "node.id=$ordinal" --set "process.roles=$roles" --set "advertised.grpc=$advertised" "$@"
