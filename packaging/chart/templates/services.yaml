{{- $name := include "ringfence.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
  annotations:
    ringfence/chart: {{ quote .Chart.Name }}
    ringfence/cluster: {{ include "ringfence.cluster" . | quote }}
    {{- with include "ringfence.peerSecret" . }}
    ringfence/peer-secret: {{ quote . }}
    {{- end }}
    ringfence/restore: {{ quote .Values.restore }}
spec:
  ipFamilyPolicy: PreferDualStack
  # Any ready member takes any call.
  selector: {app: {{ $name }}}
  ports:
    - {name: client, port: 7601}
    {{- range $protocol, $port := include "ringfence.ports" . | fromJson }}
    - {name: {{ $protocol }}, port: {{ $port }}}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-page
  labels: {app: {{ $name }}}
spec:
  ipFamilyPolicy: PreferDualStack
  # Operators need the page most while no member is ready.
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: http, port: 7601}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  labels: {app: {{ $name }}}
spec:
  # Gives each pod a stable name. Members must find each other before they can become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: {{ $name }}}
  ports:
    - {name: client, port: 7601}
    - {name: peer, port: 7611}
