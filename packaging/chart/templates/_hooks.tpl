{{/*
Prints `true` if Helm itself installs the objects, and so runs the hooks. Under `helm template` a
lookup gives nothing, not even an empty list, and `kubectl apply` would take a hook for a plain job.
*/}}
{{- define "ringfence.runsHooks" -}}
{{- if lookup "v1" "Service" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/*
Takes (list root suffix pod), and prints a job's name. Helm deletes a hook's former job, but
`kubectl apply` would fail to change it. So there, another pod gives another name.
*/}}
{{- define "ringfence.hookName" -}}
{{- $name := printf "%s-%s" (include "ringfence.name" (first .)) (index . 1) }}
{{- if include "ringfence.runsHooks" (first .) }}
{{- $name | trunc 63 | trimSuffix "-" }}
{{- else }}
{{- $name | trunc 57 }}-{{ last . | sha256sum | trunc 5 }}
{{- end }}
{{- end }}
