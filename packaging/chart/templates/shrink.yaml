{{- define "ringfence.shrinkScript" }}
members=$(ringfence --timeout 1m --json cluster members) ||
  { echo "No member answers. Unless this upgrade shrinks the cluster, set shrink=false."; exit 1; }
for id in 4 5; do
  case $members in *"\"id\":$id,"*)
    echo "Member $id is still in the cluster, so its pod must stay. Run: ringfence cluster remove $id"
    exit 1 ;;
  esac
done
{{- end }}
{{- $name := include "ringfence.name" . }}
{{- $replicas := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- /* `helm template` can't tell whether pods will go. */}}
{{- $pods_may_go := or (gt (int $replicas) 3) (not (include "ringfence.installedCluster" .)) }}
{{- $may_connect := or .Values.tls.jobSecret (not .Values.tls.requireClientCertificates) }}
{{- if and .Values.shrink (eq (int .Values.members) 3) (not .Values.restore) $pods_may_go $may_connect }}
{{- $pod := include "ringfence.job" (dict "root" . "script" (include "ringfence.shrinkScript" .)) -}}
# If members 4 and 5 still voted, the roll after a shrink would leave two of five.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "ringfence.hookName" (list . "shrink" $pod) }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    spec:
      {{- $pod | nindent 6 }}
{{- end }}
