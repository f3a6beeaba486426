{{- define "ringfence.trustedNetwork" -}}
{{ include "ringfence.settings" . | fromJson | dig "trusted_network" "" | trim | lower }}
{{- end }}

{{/* Prints `true` if a client port serves only the machine token while roles are off. */}}
{{- define "ringfence.hasClosedPort" -}}
{{- $has_plain_port := or .Values.ports.zookeeper .Values.ports.redis }}
{{- if and (ne (include "ringfence.trustedNetwork" .) "all") (or $has_plain_port (not .Values.tls.requireClientCertificates)) }}true{{ end }}
{{- end }}

{{/*
Refuses to found a cluster that could never work. A restore always founds one, so its check needs no
lookup, and fails while the old volumes still exist. Only Helm itself can tell other foundings.
*/}}
{{- define "ringfence.checkFounding" -}}
{{- $volume := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" (include "ringfence.name" .)) }}
{{- $is_first := and (include "ringfence.runsHooks" .) (not $volume) (not (include "ringfence.installedCluster" .)) }}
{{- if and (or .Values.restore $is_first) .Values.backup.claim (include "ringfence.hasClosedPort" .) (not .Values.roles.adminSecret) }}
{{- fail "The cluster refuses clients without a login, so its backups must log in. Set roles.adminSecret." }}
{{- end }}
{{- end }}

{{/*
Lets the first pod add the first admin, since only a member has a machine token. A cluster that has
users keeps them as they are, unless its roles are off and a closed port keeps all of them out.
*/}}
{{- define "ringfence.addFirstAdmin" -}}
as_machine() { HOME=/tmp/admin ringfence --credentials "$RINGFENCE_DATA_DIR/.machine-token" "$@"; }
add_first_admin() {
  until users=$(as_machine --json user list 2>/dev/null) && status=$(as_machine --json access status) && {
    {{- if include "ringfence.hasClosedPort" . }}
    case $status in *'"enforced":false'*) users= ;; esac
    {{- end }}
    [ "$users" ] || as_machine access on --admin {{ quote .Values.roles.admin }} --password-file /etc/ringfence/admin/password
  }; do sleep 2; done
  rm -rf /tmp/admin
}
if [ "$RINGFENCE_NODE_ID" = 1 ]; then add_first_admin >/dev/null & fi
{{- end }}
