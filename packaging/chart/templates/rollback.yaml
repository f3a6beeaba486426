{{/* The metrics port needs no login, certificate or leader, so this works in every installation. */}}
{{- define "ringfence.rollbackScript" }}
{{- $name := include "ringfence.name" . }}
{{- $members := int .Values.members }}
ask() {
  timeout 10 bash -c 'exec 3<>"/dev/tcp/$0/7621" && printf "GET $1 HTTP/1.0\r\n\r\n" >&3 && cat <&3' \
    "{{ $name }}-$1.{{ $name }}-members" "$2" 2>/dev/null || true
}
refuse() {
  echo "$1 Then repeat the rollback. Until one succeeds, Helm refuses upgrades; to stay as you are, roll back to the deployed revision with --no-hooks." >&2
  exit 1
}
ready=0 down=
for pod in {{ until $members | join " " }}; do
  {{- if eq $members 3 }}
  metrics=$(ask $pod /metrics)
  for id in 4 5; do
    case $metrics in *"peer_reachable{member=\"$id\"}"*)
      refuse "Member $id is still in the cluster, and this revision has no pod for it. Run 'ringfence cluster remove $id'." ;;
    esac
  done
  {{- end }}
  case $(ask $pod /readyz) in
  "HTTP/1."?" 200"*) ready=$((ready + 1)) ;;
  # A roll begins with the last pod, which a failed upgrade leaves down.
  *) [ $pod = {{ sub $members 1 }} ] || down={{ $name }}-$pod ;;
  esac
done
# Without a majority, there is nothing left to lose.
[ -z "$down" ] || [ $ready -le {{ div $members 2 }} ] ||
  refuse "The pod $down isn't ready, so restarting another could cost the majority. Bring it back first."
{{- end }}
{{- if include "ringfence.runsHooks" . }}
{{- $pod := include "ringfence.job" (dict "root" . "script" (include "ringfence.rollbackScript" .) "lacksSecrets" true) -}}
# A rollback renders nothing, so it skips the chart's refusals. It runs this job of its target.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "ringfence.hookName" (list . "check-members-before-rollback" $pod) }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 180
  template:
    spec:
      {{- $pod | nindent 6 }}
{{- end }}
