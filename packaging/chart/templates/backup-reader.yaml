{{- with .Values.backup.claim }}
{{- if $.Values.restore -}}
# Lets the operator list and read the backups during a restore.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "ringfence.name" $ }}-backups
spec:
  terminationGracePeriodSeconds: 1
  {{- include "ringfence.job" (dict "root" $ "claim" . "script" "exec sleep infinity") | nindent 2 }}
{{- end }}
{{- end }}
