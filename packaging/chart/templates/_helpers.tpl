{{/* The beginning of every object's name. */}}
{{- define "ringfence.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- define "ringfence.imageName" -}}
{{ .Values.image | default (print "localhost/ringfence:" .Chart.AppVersion) }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "ringfence.image" -}}
image: {{ include "ringfence.imageName" . | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
# `kubectl describe` then shows why the container has failed.
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The fields that all pods share. They meet the "restricted" Pod Security Standard. */}}
{{- define "ringfence.pod" -}}
# Kubernetes would add variables such as RINGFENCE_PORT, which look like settings.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  {{- $user := .Values.userId | default "auto" }}
  {{- if eq (toString $user) "auto" }}
  {{- $user = .Capabilities.APIVersions.Has "security.openshift.io/v1" | ternary "assigned" 7601 }}
  {{- end }}
  {{- if ne (toString $user) "assigned" }}
  runAsUser: {{ int64 $user }}
  runAsGroup: {{ int64 $user }}
  fsGroup: {{ int64 $user }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
{{- with include "ringfence.secretNames" .Values.imagePullSecrets | fromJsonArray }}
imagePullSecrets:
  {{- range . }}
  - {name: {{ quote . }}}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ include "ringfence.strings" (list "nodeSelector" .) }}
{{- end }}
{{- if .Values.tolerations }}
tolerations: {{ include "ringfence.tolerations" . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The server's settings as a JSON map of strings. Lists become comma-separated. */}}
{{- define "ringfence.settings" -}}
{{- $settings := dict "log_format" "json" }}
{{- range $key, $value := .Values.settings }}
{{- $words := list }}
{{- range kindIs "slice" $value | ternary $value (list $value) }}
{{- $words = append $words (include "ringfence.string" (list (print "settings." $key) .)) }}
{{- end }}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $settings $key (join "," $words) }}{{ end }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{/* The optional ports that are on, as a JSON map from names such as `redis-tls` to numbers. */}}
{{- define "ringfence.ports" -}}
{{- $on := dict }}
{{- range $name, $port := .Values.ports }}
{{- if $port }}{{ $_ := set $on (kebabcase $name) (int $port) }}{{ end }}
{{- end }}
{{- toJson $on }}
{{- end }}

{{/*
Every member is listed as a founder. An empty founder founds a cluster only if all other listed
members answer that they are empty too. Three or five of them are a majority of a cluster of up to
five, so no step of a resize can found a second cluster.

Clients in any namespace learn the client addresses, so those name the namespace. Only members use
the peer addresses, and a member doesn't start unless its certificate names its own.
*/}}
{{- define "ringfence.members" -}}
{{- $members := list }}
{{- $name := include "ringfence.name" . }}
{{- range $pod := until (int .Values.members) }}
{{- $host := printf "%s-%d.%s-members" $name $pod $name }}
{{- $members = append $members (printf "%d=%s.$(NAMESPACE).svc:7601/%s:7611" (add1 $pod) $host $host) }}
{{- end }}
{{- join "," $members }}
{{- end }}

{{/* The variables with which `ringfence` reaches a client port that has TLS. */}}
{{- define "ringfence.clientTls" }}
{{- if .Values.tls.clientSecret }}
- {name: RINGFENCE_CACERT, value: /etc/ringfence/client/ca.crt}
{{- end }}
{{- if .Values.tls.jobSecret }}
- {name: RINGFENCE_CERT, value: /etc/ringfence/job/tls.crt}
- {name: RINGFENCE_CERT_KEY, value: /etc/ringfence/job/tls.key}
{{- end }}
{{- end }}

{{/* A quota refuses a pod that leaves out a resource, so a job names all that the members name. */}}
{{- define "ringfence.jobResources" -}}
{{- $resources := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "memory" "512Mi") }}
{{- range $kind, $amounts := $resources }}
{{- $members := get ($.Values.resources | default dict) $kind | default dict }}
{{- $_ := merge $amounts (pick $members "cpu" "ephemeral-storage") }}
{{- end }}
{{- mergeOverwrite $resources (.Values.jobResources | default dict) | toJson }}
{{- end }}

{{/*
The pod of a job. Takes `root`, `script`, and optionally `claim`. A job that never calls the client
port sets `lacksSecrets`, so that a missing Secret can't hold it up.
*/}}
{{- define "ringfence.job" -}}
{{- $values := .root.Values }}
{{- $secrets := dict "client" $values.tls.clientSecret "job" $values.tls.jobSecret "admin" $values.roles.adminSecret }}
{{- if .lacksSecrets }}{{ $secrets = dict }}{{ end -}}
restartPolicy: Never
{{ include "ringfence.pod" .root }}
containers:
  - name: ringfence
    {{- include "ringfence.image" .root | nindent 4 }}
    command: ["/bin/sh", "-ec"]
    args:
      - |
        {{- .script | trim | nindent 8 }}
    env:
      {{- include "ringfence.clusterVariables" .root | nindent 6 }}
      - {name: HOME, value: /tmp}
      - {name: RINGFENCE_ENDPOINTS, value: {{ include "ringfence.name" .root | printf "%s:7601" | quote }}}
      {{- if $secrets.admin }}
      - {name: ADMIN, value: {{ quote $values.roles.admin }}}
      {{- end }}
      {{- if $secrets.client }}{{ include "ringfence.clientTls" .root | trim | nindent 6 }}{{ end }}
    resources: {{ include "ringfence.jobResources" .root }}
    volumeMounts:
      - {name: tmp, mountPath: /tmp}
      {{- range $name, $secret := $secrets }}
      {{- if $secret }}
      - {name: {{ $name }}, mountPath: /etc/ringfence/{{ $name }}, readOnly: true}
      {{- end }}
      {{- end }}
      {{- if .claim }}
      - {name: backups, mountPath: /backups}
      {{- end }}
volumes:
  - {name: tmp, emptyDir: {}}
  {{- range $name, $secret := $secrets }}
  {{- if $secret }}
  - name: {{ $name }}
    secret:
      secretName: {{ quote $secret }}
      {{- if eq $name "client" }}
      # A job has no use for the servers' key.
      items: [{key: ca.crt, path: ca.crt}]
      {{- end }}
  {{- end }}
  {{- end }}
  {{- with .claim }}
  - {name: backups, persistentVolumeClaim: {claimName: {{ quote . }}}}
  {{- end }}
{{- end }}
