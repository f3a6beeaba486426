{{- define "ringfence.rolesScript" }}
turn_on() { ringfence --timeout 4m access on --admin "$ADMIN" --password-file /etc/ringfence/admin/password; }
# If the port is closed, this fails until the first pod has added the admin.
for _ in 1 2 3 4 5 6 7 8 9 10; do turn_on 2>/dev/null && exit || sleep 3; done
turn_on
{{- end }}
{{- /* During a restore no member serves yet, and the backup brings its own roles. */}}
{{- if and .Values.roles.adminSecret (not .Values.restore) }}
{{- $pod := include "ringfence.job" (dict "root" . "script" (include "ringfence.rolesScript" .)) -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- if include "ringfence.lacksMajority" . }}
  # Helm would wait for a hook, and no member serves until the operator has replaced the pods.
  name: {{ include "ringfence.name" . }}-roles-{{ .Release.Revision }}
  {{- else }}
  name: {{ include "ringfence.hookName" (list . "roles" $pod) }}
  annotations:
    # It changes nothing once roles are on.
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  {{- end }}
spec:
  {{- if not (include "ringfence.runsHooks" .) }}
  # Nothing else deletes the jobs of earlier applies.
  ttlSecondsAfterFinished: 86400
  {{- end }}
  template:
    spec:
      {{- $pod | nindent 6 }}
{{- end }}
