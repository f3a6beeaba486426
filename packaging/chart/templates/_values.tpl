{{/* These turn values into the types that Kubernetes requires. `path` names the value in errors. */}}

{{/*
Takes (list path value), and prints the value as a string. Helm reads numbers in files as floats, so
it would print large ones as 1e+08, and it has already lost digits of 1.10 and of those above 2^53.
*/}}
{{- define "ringfence.string" -}}
{{- $value := last . }}
{{- if kindIs "float64" $value }}
{{- if or (ne (floor $value) $value) (gt $value 9e15) (lt $value -9e15) }}
{{- fail (printf "%s was read as the number %v, which may have lost digits. Put it in quotes." (first .) $value) }}
{{- end }}
{{- int64 $value }}
{{- else if not (kindIs "invalid" $value) }}
{{- $value }}
{{- end }}
{{- end }}
