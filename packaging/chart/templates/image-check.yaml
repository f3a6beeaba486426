{{- $seconds := kindIs "invalid" .Values.imageCheckSeconds | ternary 60 .Values.imageCheckSeconds | int }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "ringfence.name" .) }}
{{- $isNew := not (empty $set) }}
{{- range dig "spec" "template" "spec" "containers" (list) $set }}
{{- if eq .image (include "ringfence.imageName" $) }}{{ $isNew = false }}{{ end }}
{{- end }}
{{- if and $isNew $seconds }}
{{- $pod := include "ringfence.job" (dict "root" . "script" "ringfenced --version" "lacksSecrets" true) -}}
# With a wrong image, the roll would stop a member, and Helm would wait in silence for the next one.
apiVersion: batch/v1
kind: Job
metadata:
  # Helm's error has only this name to tell the cause.
  name: {{ include "ringfence.hookName" (list . "pull-and-run-the-new-image" $pod) }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ $seconds }}
  template:
    spec:
      {{- $pod | nindent 6 }}
{{- end }}
