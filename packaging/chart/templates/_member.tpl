{{/* A member's settings and Secrets. The pod that checks a restore gets the same ones. */}}

{{- define "ringfence.memberVariables" }}
{{ include "ringfence.clusterVariables" . }}
# With "true", the first pod waits for a backup while its data directory is empty.
- {name: RESTORE, value: {{ quote .Values.restore }}}
- {name: RINGFENCE_MEMBERS, value: {{ include "ringfence.members" . | quote }}}
- {name: RINGFENCE_DATA_DIR, value: /var/lib/ringfence/data}
- {name: RINGFENCE_CLIENT_LISTEN, value: "0.0.0.0:7601"}
- {name: RINGFENCE_PEER_LISTEN, value: "0.0.0.0:7611"}
- {name: RINGFENCE_METRICS_LISTEN, value: "0.0.0.0:7621"}
{{- range $protocol, $port := include "ringfence.ports" . | fromJson }}
- {name: RINGFENCE_{{ $protocol | replace "-" "_" | upper }}_LISTEN, value: "0.0.0.0:{{ $port }}"}
{{- end }}
{{- range $port, $secret := dict "client" .Values.tls.clientSecret "peer" (include "ringfence.peerSecret" .) }}
{{- if $secret }}
- {name: RINGFENCE_{{ upper $port }}_TLS_CERT, value: /etc/ringfence/{{ $port }}/tls.crt}
- {name: RINGFENCE_{{ upper $port }}_TLS_KEY, value: /etc/ringfence/{{ $port }}/tls.key}
{{- if or (eq $port "peer") $.Values.tls.requireClientCertificates ($.Values.settings).client_certificates }}
- {name: RINGFENCE_{{ upper $port }}_TLS_CA, value: /etc/ringfence/{{ $port }}/ca.crt}
{{- end }}
{{- end }}
{{- end }}
{{- range $key, $value := include "ringfence.settings" . | fromJson }}
- {name: RINGFENCE_{{ upper $key }}, value: {{ quote $value }}}
{{- end }}
{{- end }}

{{- define "ringfence.memberMounts" }}
- {name: tmp, mountPath: /tmp}
{{- range $port, $secret := dict "client" .Values.tls.clientSecret "peer" (include "ringfence.peerSecret" .) "job" .Values.tls.jobSecret }}
{{- if $secret }}
- {name: {{ $port }}, mountPath: /etc/ringfence/{{ $port }}, readOnly: true}
{{- end }}
{{- end }}
{{- if .Values.roles.adminSecret }}
- {name: admin, mountPath: /etc/ringfence/admin, readOnly: true}
{{- end }}
{{- range $index, $secret := include "ringfence.secretNames" .Values.extraSecrets | fromJsonArray }}
- {name: extra-{{ $index }}, mountPath: /etc/ringfence/secrets/{{ $secret }}, readOnly: true}
{{- end }}
{{- end }}

{{- define "ringfence.memberVolumes" }}
- {name: tmp, emptyDir: {}}
{{- range $port, $secret := dict "client" .Values.tls.clientSecret "peer" (include "ringfence.peerSecret" .) "job" .Values.tls.jobSecret }}
{{- if $secret }}
- {name: {{ $port }}, secret: {secretName: {{ quote $secret }}}}
{{- end }}
{{- end }}
{{- with .Values.roles.adminSecret }}
# Only a new cluster needs it, so a member starts without it.
- {name: admin, secret: {secretName: {{ quote . }}, optional: true}}
{{- end }}
{{- range $index, $secret := include "ringfence.secretNames" .Values.extraSecrets | fromJsonArray }}
- {name: extra-{{ $index }}, secret: {secretName: {{ quote $secret }}}}
{{- end }}
{{- end }}
