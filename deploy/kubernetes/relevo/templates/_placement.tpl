{{/* The value affinity, with the rule of antiAffinity added to it. */}}
{{- define "relevo.affinity" -}}
{{- $affinity := .Values.affinity | default dict | deepCopy -}}
{{- if ne .Values.antiAffinity "none" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "relevo.selector" . | fromYaml)) -}}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- if eq .Values.antiAffinity "soft" -}}
{{- $key = "preferredDuringSchedulingIgnoredDuringExecution" -}}
{{- $term = dict "weight" 100 "podAffinityTerm" $term -}}
{{- end -}}
{{- $rules := $affinity.podAntiAffinity | default dict -}}
{{- $affinity = set $affinity "podAntiAffinity" (set $rules $key (append (get $rules $key | default list) $term)) -}}
{{- end -}}
{{- with $affinity }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- define "relevo.spread" -}}
{{- $rules := .Values.topologySpreadConstraints | default list -}}
{{- $spread := (.Values.zones).spread | default "soft" -}}
{{- if and $rules (eq $spread "hard") -}}
{{- fail "topologySpreadConstraints replaces zones.spread: add the rule for zones there, and remove zones.spread" -}}
{{- else if $rules -}}
{{- toYaml $rules -}}
{{- else if ne $spread "none" -}}
- topologyKey: topology.kubernetes.io/zone
  maxSkew: 1
  whenUnsatisfiable: {{ eq $spread "hard" | ternary "DoNotSchedule" "ScheduleAnyway" }}
  labelSelector:
    matchLabels: {{- include "relevo.selector" . | nindent 6 }}
{{- end -}}
{{- end -}}

{{/* Gives pod, node or none. A running release keeps its choice, because new racks move replicas. */}}
{{- define "relevo.rackFrom" -}}
{{- $from := (.Values.zones).rackFrom | default "auto" -}}
{{- if hasKey .Values.settings "broker.rack" -}}
{{- if has $from (list "pod" "node") -}}
{{- fail "set either zones.rackFrom or broker.rack in settings, not both" -}}
{{- end -}}
none
{{- else if eq $from "auto" -}}
{{- $new := semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version | ternary "pod" "none" -}}
{{- get (include "relevo.recorded" . | fromJson) "relevo/rack-from" | default $new -}}
{{- else -}}
{{- $from -}}
{{- end -}}
{{- end -}}
