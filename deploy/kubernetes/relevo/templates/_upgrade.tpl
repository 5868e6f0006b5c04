{{/* What an upgrade takes from the running release. */}}

{{- define "relevo.runningSet" -}}
{{- include "relevo.lookup" (list . "apps/v1" "StatefulSet" (include "relevo.name" .)) -}}
{{- end -}}

{{/*
The annotations in which the running release has recorded its choices, as JSON. They are on the
headless service, because the StatefulSet is deleted to enlarge disks. Chart 0.2.0 recorded none.
*/}}
{{- define "relevo.recorded" -}}
{{- with include "relevo.lookup" (list . "v1" "Service" (printf "%s-brokers" (include "relevo.name" .))) | fromJson -}}
{{- merge (.metadata.annotations | default dict) (dict "relevo/metadata-version" "15" "relevo/rack-from" "none") | toJson -}}
{{- else -}}
{}
{{- end -}}
{{- end -}}

{{- define "relevo.newestLevel" -}}
{{- index .Chart.Annotations "relevo/metadata-version" -}}
{{- end -}}

{{/* The metadata.version at which the chart holds the cluster. Empty if it sets no limit. */}}
{{- define "relevo.heldLevel" -}}
{{- $recorded := get (include "relevo.recorded" . | fromJson) "relevo/metadata-version" -}}
{{- if hasKey .Values.settings "metadata.version.max" -}}
{{- if (.Values.upgrade).metadataVersion -}}
{{- fail "set either upgrade.metadataVersion or metadata.version.max in settings, not both" -}}
{{- end -}}
{{- else if (.Values.upgrade).metadataVersion -}}
{{- int .Values.upgrade.metadataVersion -}}
{{- else if ne $recorded (include "relevo.newestLevel" .) -}}
{{- $recorded -}}
{{- end -}}
{{- end -}}

{{/*
A StatefulSet with the policy Parallel replaces pods from the highest number down, and does not look
at those below. So an upgrade is refused if it would stop a ready broker before it reaches one that
is down. An upgrade that begins with the broken pods passes, because it may be their repair.
*/}}
{{- define "relevo.checkReady" -}}
{{- if ne (int (.Values.upgrade).forceRevision) (int .Release.Revision) -}}
{{- $before := include "relevo.runningSet" . | fromJson | dig "spec" "replicas" 0 -}}
{{- $down := list -}}
{{- range $id := min $before .Values.replicas | int | until -}}
{{- $name := printf "%s-%d" (include "relevo.name" $) $id -}}
{{- $pod := include "relevo.lookup" (list $ "v1" "Pod" $name) | fromJson -}}
{{- $isReady := false -}}
{{- range dig "status" "conditions" list $pod -}}
{{- if and (eq .type "Ready") (eq .status "True") -}}
{{- $isReady = not $pod.metadata.deletionTimestamp -}}
{{- end -}}
{{- end -}}
{{- if not $isReady -}}
{{- $down = append $down $name -}}
{{- else if $down -}}
{{- fail (printf "not ready: %s. An upgrade would stop %s too, which can cost the quorum or stop writes. See why with: kubectl -n %s describe pod %s. To upgrade anyway, add --set upgrade.forceRevision=%d" (join ", " $down) $name $.Release.Namespace (first $down) $.Release.Revision) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The names of the ConfigMaps that the running brokers start from, as a JSON array. */}}
{{- define "relevo.configsInUse" -}}
{{- $set := include "relevo.runningSet" . | fromJson -}}
{{- $pods := list (dig "spec" "template" dict $set) -}}
{{- range $id := max (dig "spec" "replicas" 0 $set) .Values.replicas | int | until -}}
{{- $pods = include "relevo.lookup" (list $ "v1" "Pod" (printf "%s-%d" (include "relevo.name" $) $id)) | fromJson | append $pods -}}
{{- end -}}
{{- $names := list -}}
{{- range $pods -}}
{{- range dig "spec" "volumes" list . -}}
{{- if and (eq .name "config") .configMap -}}
{{- $names = append $names .configMap.name -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- uniq $names | toJson -}}
{{- end -}}

{{/* The image, its limit of metadata.version, and its settings. An upgrade that changes them is checked first. */}}
{{- define "relevo.version" -}}
{{ include "relevo.image" . }},{{ include "relevo.heldLevel" . }},{{ include "relevo.settings" . | sha256sum | trunc 10 }}
{{- end -}}
