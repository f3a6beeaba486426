{{- define "ringfence.backupScript" }}
umask 027
{{- if .Values.roles.adminSecret }}
ringfence login "$ADMIN" --password-file /etc/ringfence/admin/password
{{- end }}
{{ include "ringfence.clusterScript" . }}
if [ "$has_default_name" ]; then
  case $(ringfence --json cluster status) in
  {{ include "ringfence.formerId" . }}) RINGFENCE_CLUSTER=kubernetes ;;
  *cluster_id*) ;;
  *) exit 1 ;;
  esac
fi
# A restored cluster has another name, so it never deletes the old cluster's backups.
directory=/backups/$RINGFENCE_CLUSTER
mkdir -p "$directory"
rm -f "$directory"/*.partial
ringfence backup "$directory/$(date -u +%Y%m%dT%H%M%SZ).backup"
ls -r "$directory"/*.backup | tail -n +{{ add1 .Values.backup.keep }} | while read -r old; do rm "$old"; done
{{- end }}
{{- with .Values.backup.claim -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "ringfence.name" $ }}-backup
spec:
  schedule: {{ quote $.Values.backup.schedule }}
  suspend: {{ $.Values.restore }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 3000
      template:
        spec:
          {{- include "ringfence.job" (dict "root" $ "claim" . "script" (include "ringfence.backupScript" $)) | nindent 10 }}
{{- end }}
