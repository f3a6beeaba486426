{{/*
Prints the installed StatefulSet's numbers as JSON: its `replicas`, the pods that are `ready`, and
the `majority`. Prints {} if it has no pods, or under `helm template`.
*/}}
{{- define "ringfence.pods" -}}
{{- $name := include "ringfence.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $pods := dict }}
{{- if dig "status" "replicas" 0 $set }}
{{- $ready := dig "status" "readyReplicas" 0 $set }}
{{- $replicas := min $set.spec.replicas $.Values.members }}
{{- /* The status also counts pods that are about to stop, and those that a shrink removes. */}}
{{- range $ordinal := until (max $set.spec.replicas $set.status.replicas | int) }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $ordinal) }}
{{- if or (ge $ordinal $replicas) (dig "metadata" "deletionTimestamp" "" $pod) }}
{{- range dig "status" "conditions" (list) $pod }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = sub $ready 1 | max 0 }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- $pods = dict "replicas" $replicas "ready" $ready "majority" (div $replicas 2 | add1) }}
{{- end }}
{{- toJson $pods }}
{{- end }}

{{/*
Prints `true` if no majority is ready. A roll then never ends: it waits for its first new pod, which
waits for the old ones.
*/}}
{{- define "ringfence.lacksMajority" -}}
{{- with include "ringfence.pods" . | fromJson }}{{ if lt .ready .majority }}true{{ end }}{{ end }}
{{- end }}

{{/* kubectl can wait for ever if a new pod of the same name comes quickly. */}}
{{- define "ringfence.deletePods" -}}
kubectl --namespace {{ .Release.Namespace }} delete pods -l app={{ include "ringfence.name" . }} --wait=false
{{- end }}
