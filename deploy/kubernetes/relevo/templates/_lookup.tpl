{{/*
Takes the list (root, apiVersion, kind, name), and gives that object of the namespace as JSON. It is
empty if the object is missing, or if Helm renders without a cluster, as in Argo CD.
*/}}
{{- define "relevo.lookup" -}}
{{- lookup (index . 1) (index . 2) (first .).Release.Namespace (last .) | toJson -}}
{{- end -}}
