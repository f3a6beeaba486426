{{/*
Keeps other pods from passing as members. A network policy can't: any other policy may open the port
again, and some plugins enforce none.

Members with and without TLS can't talk to each other, so a roll can't switch. An installed release
therefore keeps its kind of port until the operator changes tls.peerSecret.
*/}}

{{- define "ringfence.generatedSecret" -}}
{{ include "ringfence.name" . }}-peer-generated
{{- end }}

{{/* Prints the name of the peer port's Secret, or nothing if the operator trusts a plain port. */}}
{{- define "ringfence.peerSecret" -}}
{{- $generated := include "ringfence.generatedSecret" . }}
{{- $service := lookup "v1" "Service" .Release.Namespace (include "ringfence.name" .) }}
{{- $installed := dig "metadata" "annotations" "ringfence/peer-secret" "" $service }}
{{- $has_lookups := include "ringfence.runsHooks" . }}
{{- if .Values.tls.peerSecret }}
{{- .Values.tls.peerSecret }}
{{- else if or (eq $installed $generated) (and $has_lookups (not (include "ringfence.installedCluster" .))) }}
{{- $generated }}
{{- else if and $installed (not (include "ringfence.trustsPeers" .)) }}
{{- fail (printf "The members have TLS from the Secret %s. To keep it, set tls.peerSecret=%s." $installed $installed) }}
{{- else if include "ringfence.trustsPeers" . }}
{{- else if $has_lookups }}
{{- fail "Any pod that reaches a peer port without TLS can pass as a member, and a roll can't turn TLS on. To keep that port, set settings.trusted_network=peers; or =all if roles are off, and every pod may do everything. To give it TLS, set tls.peerSecret, and see TLS in docs/kubernetes.md." }}
{{- else if and .Values.restore .Release.IsUpgrade }}
{{- /* These are the dry runs before a restore. Their pod gets ready only if the Secret exists. */}}
{{- $generated }}
{{- else }}
{{- fail "The peer port needs TLS, and the chart can't keep generated certificates, because it can't look them up under `helm template`, Argo CD or a client's dry run. Name a Secret in tls.peerSecret. Or set settings.trusted_network=peers, if you trust every pod that reaches port 7611, or a running cluster has no TLS there." }}
{{- end }}
{{- end }}

{{- define "ringfence.trustsPeers" -}}
{{- if has (include "ringfence.trustedNetwork" .) (list "peers" "all") }}true{{ end }}
{{- end }}
