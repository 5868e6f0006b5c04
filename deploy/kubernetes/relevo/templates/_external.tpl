{{- define "relevo.externalType" -}}
{{- .Values.external.type | default "NodePort" -}}
{{- end -}}

{{/* Takes the list (root, broker's id). An IPv6 address needs brackets before a port. */}}
{{- define "relevo.externalHost" -}}
{{- $external := (first .).Values.external -}}
{{- $host := $external.host | replace "{id}" (last . | toString) -}}
{{- if $external.hosts -}}
{{- $host = index $external.hosts (last .) -}}
{{- end -}}
{{- $host = trimAll "[]" $host -}}
{{- contains ":" $host | ternary (printf "[%s]" $host) $host -}}
{{- end -}}

{{/* The annotations and the start of the spec of a service for outside. Takes the list (root, id). */}}
{{- define "relevo.externalService" -}}
{{- $root := first . -}}
{{- $id := last . | toString -}}
{{- with $root.Values.external.annotations }}
  annotations: {{ toJson . | replace "{id}" $id }}
{{- end }}
spec:
  {{- include "relevo.ipFamilies" $root }}
  type: {{ include "relevo.externalType" $root }}
  {{- with $root.Values.external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
{{- end -}}

{{- define "relevo.checkExternal" -}}
{{- $isBalanced := eq (include "relevo.externalType" .) "LoadBalancer" -}}
{{- with .Values.external -}}
{{- if and .sourceRanges (not $isBalanced) -}}
{{- fail "external.sourceRanges needs external.type=LoadBalancer: it does not restrict node ports" -}}
{{- else if .hosts -}}
{{- if lt (len (ternary (uniq .hosts) .hosts $isBalanced)) (int $.Values.replicas) -}}
{{- fail "external.hosts needs a name or address for each broker" -}}
{{- end -}}
{{- else if and $isBalanced (not (contains "{id}" .host)) -}}
{{- fail "each load balancer needs its own name: put {id} into external.host, or set external.hosts" -}}
{{- else if not .host -}}
{{- fail "external.enabled needs external.host: the name or address of the nodes for clients outside" -}}
{{- end -}}
{{- end -}}
{{- include "relevo.checkExposure" . -}}
{{- end -}}

{{/* Refuses services for outside that everybody may use. The chart cannot see into extraEnvFrom. */}}
{{- define "relevo.checkExposure" -}}
{{- $settings := merge (include "relevo.securitySettings" . | fromYaml) .Values.settings -}}
{{- range .Values.extraEnv -}}
{{- $settings = set $settings (trimPrefix "RELEVO_" .name | lower | replace "_" ".") .value -}}
{{- end -}}
{{- $protocol := get $settings "listener.security.protocol.map" | toString | upper | regexFind "\\bOUTSIDE *: *\\w+" -}}
{{- $needsCertificate := and (hasSuffix "SSL" $protocol) (eq (get $settings "ssl.client.auth" | toString) "required") -}}
{{- $isInTransition := has (get $settings "security.transition") (list "accept" "prefer") -}}
{{- $needsLogin := and (or (contains "SASL_" $protocol) $needsCertificate) (not $isInTransition) -}}
{{- $ranges := .Values.external.sourceRanges | default list -}}
{{- $isRestricted := and $ranges (not (regexMatch "/0\\b" (join "," $ranges))) -}}
{{- if not (or $needsLogin $isRestricted .Values.external.allowAnonymous) -}}
{{- fail "external.enabled would let everybody who reaches the services read and delete everything: require logins (tls.secret and auth.adminSecret, without security.transition), or limit a LoadBalancer to your networks (external.sourceRanges). If the network is trusted, set external.allowAnonymous=true" -}}
{{- end -}}
{{- end -}}
