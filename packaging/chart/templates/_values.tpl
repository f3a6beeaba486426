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

{{/* Takes (list path map), and prints a JSON map of strings. It drops keys that are set to null. */}}
{{- define "ringfence.strings" -}}
{{- $strings := dict }}
{{- range $key, $value := last . }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $strings $key (include "ringfence.string" (list (print (first $) "." $key) $value)) }}
{{- end }}
{{- end }}
{{- toJson $strings }}
{{- end }}

{{/* Takes a Secret's name or a list of them, also as {name: NAME}. Prints a JSON list of names. */}}
{{- define "ringfence.secretNames" -}}
{{- $names := list }}
{{- range kindIs "slice" . | ternary . (list .) | compact }}
{{- if kindIs "map" . }}{{ $names = append $names .name }}{{ else }}{{ $names = append $names . }}{{ end }}
{{- end }}
{{- $names | uniq | toJson }}
{{- end }}

{{- define "ringfence.tolerations" -}}
{{- $all := deepCopy .Values.tolerations }}
{{- range $one := $all }}
{{- if hasKey $one "value" }}
{{- $_ := set $one "value" (include "ringfence.string" (list "A value in tolerations" $one.value)) }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* A constraint without a selector would count no pods, so it gets the members' label. */}}
{{- define "ringfence.topologySpreadConstraints" -}}
{{- $all := deepCopy .Values.topologySpreadConstraints }}
{{- range $one := $all }}
{{- if not (hasKey $one "labelSelector") }}
{{- $_ := set $one "labelSelector" (dict "matchLabels" (dict "app" (include "ringfence.name" $))) }}
{{- end }}
{{- with $one.labelSelector.matchLabels }}
{{- $_ := set $one.labelSelector "matchLabels" (include "ringfence.strings" (list "matchLabels" .) | fromJson) }}
{{- end }}
{{- range $expression := $one.labelSelector.matchExpressions }}
{{- $values := list }}
{{- range get $expression "values" | default list }}
{{- $values = append $values (include "ringfence.string" (list "A value in matchExpressions" .)) }}
{{- end }}
{{- $_ := set $expression "values" $values }}
{{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}
