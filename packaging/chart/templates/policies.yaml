{{- $name := include "ringfence.name" . -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  # One member at a time, so that a majority stays.
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ $name }}}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
spec:
  podSelector:
    matchLabels: {app: {{ $name }}}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7601}
        - {port: 7621}
        {{- range include "ringfence.ports" . | fromJson }}
        - {port: {{ . }}}
        {{- end }}
    # Only members need the peer port.
    - from: [{podSelector: {matchLabels: {app: {{ $name }}}}}]
      ports: [{port: 7611}]
{{- end }}
