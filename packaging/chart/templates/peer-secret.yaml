{{- $name := include "ringfence.name" . }}
{{- $secret := include "ringfence.generatedSecret" . }}
{{- /* Without lookups, each rendering would replace the certificates. */}}
{{- if and (include "ringfence.runsHooks" .) (eq (include "ringfence.peerSecret" .) $secret) }}
{{- $files := (lookup "v1" "Secret" .Release.Namespace $secret).data }}
{{- if not $files }}
{{- /* Nothing renews them, so they last for a century. They also name pods that may come later. */}}
{{- $days := 36500 }}
{{- $hosts := list }}
{{- range until 16 }}{{ $hosts = append $hosts (printf "%s-%d.%s-members" $name . $name) }}{{ end }}
{{- $authority := genCAWithKey "Ringfence members' CA" $days (genPrivateKey "ecdsa") }}
{{- $member := genSignedCertWithKey "Ringfence member" nil $hosts $days $authority (genPrivateKey "ecdsa") }}
{{- $files = dict "ca.crt" (b64enc $authority.Cert) "tls.crt" (b64enc $member.Cert) "tls.key" (b64enc $member.Key) }}
{{- end -}}
# The CA's key isn't kept, so nobody can sign another member.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  labels: {app: {{ $name }}}
type: kubernetes.io/tls
data: {{ toJson $files }}
{{- end }}
