{{/*
The cluster's name. Members take messages from any cluster of their name, and a pod's address can
pass to another installation. So the default, NAME.NAMESPACE, differs for each installation.

Up to version 0.6.0 the default was `kubernetes`, and such a cluster must keep that name. Helm looks
it up. Under `helm template`, or with kept volumes, it finds nothing, so the pods look too.
*/}}

{{- define "ringfence.defaultCluster" -}}
{{ include "ringfence.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{/* Prints the installed cluster's name, or nothing if Helm finds none. */}}
{{- define "ringfence.installedCluster" -}}
{{- $name := include "ringfence.name" . }}
{{- $cluster := dig "metadata" "annotations" "ringfence/cluster" "" (lookup "v1" "Service" .Release.Namespace $name) }}
{{- /* A user of the plain manifest changes only the variable. */}}
{{- range dig "spec" "template" "spec" "containers" (list) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- range .env }}
{{- if eq .name "RINGFENCE_CLUSTER" }}{{ $cluster = .value | default $cluster }}{{ end }}
{{- end }}
{{- end }}
{{- replace "$(NAMESPACE)" .Release.Namespace $cluster }}
{{- end }}

{{- define "ringfence.cluster" -}}
{{ .Values.cluster | default (include "ringfence.installedCluster" .) | default (include "ringfence.defaultCluster" .) }}
{{- end }}

{{/* A pod's variables for the name. Rendered files don't know the namespace that they will get. */}}
{{- define "ringfence.clusterVariables" -}}
{{- $cluster := include "ringfence.cluster" . }}
{{- if eq $cluster (include "ringfence.defaultCluster" .) }}
{{- $cluster = printf "%s.$(NAMESPACE)" (include "ringfence.name" .) }}
{{- end -}}
- {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
- {name: RINGFENCE_CLUSTER, value: {{ quote $cluster }}}
{{- end }}

{{/* The first lines of each script that uses the name. */}}
{{- define "ringfence.clusterScript" -}}
[ "$RINGFENCE_CLUSTER" = "{{ include "ringfence.name" . }}.$NAMESPACE" ] && has_default_name=yes || has_default_name=
# A name may have 64 characters.
if [ ${#RINGFENCE_CLUSTER} -gt 64 ]; then
  RINGFENCE_CLUSTER=$(printf %.47s-%.16s "$RINGFENCE_CLUSTER" "$(echo "$RINGFENCE_CLUSTER" | sha256sum)")
fi
{{- end }}

{{/* A shell pattern for JSON that has the id of the name `kubernetes`. */}}
{{- define "ringfence.formerId" -}}
*'"cluster_id":"e79cc51010ceb2dd"'*
{{- end }}

{{/*
Lets a member with the default name stay in a cluster called `kubernetes`. No step depends on time.
An empty member founds nothing unless all others are empty too, and it can join only while some are
ready. So it waits under the default name until a ready member answers.
*/}}
{{- define "ringfence.keepFormerName" -}}
{{- $former := include "ringfence.formerId" . -}}
# Up to version 0.6.0, the default name was `kubernetes`. Such a cluster keeps it. A pod's name can
# lead to another installation, so an empty member asks the Service.
data=$RINGFENCE_DATA_DIR
kept=${data%/*}/cluster-name
keep() { echo "$1" >"$kept.new" && sync "$kept.new" && mv "$kept.new" "$kept"; }
ask() {
  {{- if and .Values.tls.requireClientCertificates (not .Values.tls.jobSecret) }}
  RINGFENCE_CERT=$RINGFENCE_CLIENT_TLS_CERT RINGFENCE_CERT_KEY=$RINGFENCE_CLIENT_TLS_KEY \
  {{- end }}
  ringfence --endpoints {{ include "ringfence.name" . }}:7601 --timeout 2s --json cluster status 2>/dev/null
}
await_name() {
  while sleep 3; do
    case $(ask) in
    {{ $former }}) echo "the cluster is called kubernetes, so this member restarts" && kill "$server" && return ;;
    *cluster_id*) keep "$RINGFENCE_CLUSTER" && return ;;
    esac
  done
}
if [ "$has_default_name" ] && [ ! -s "$kept" ]; then
  found='"verdict":"empty"'
  [ ! -e "$data/log" ] || found=$(ringfenced check --json "$data")
  case $found in
  {{ $former }}) keep kubernetes ;;
  *'"verdict":"empty"'*)
    case $(ask) in
    {{ $former }}) { [ ! -e "$data" ] || mv "$data" "$data.empty.$(date +%s)"; } && keep kubernetes ;;
    *) read -r server _ </proc/self/stat; await_name & ;;
    esac ;;
  *cluster_id*) keep "$RINGFENCE_CLUSTER" ;;
  esac
fi
[ ! "$has_default_name" ] || [ ! -s "$kept" ] || read -r RINGFENCE_CLUSTER <"$kept"
{{- end }}
