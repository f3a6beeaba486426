{{/* Prints `true` if a new cluster with these values begins with roles on. */}}
{{- define "ringfence.beginsClosed" -}}
{{- $trusted := include "ringfence.settings" . | fromJson | dig "trusted_network" "" | lower }}
{{- $has_plain_port := or .Values.ports.zookeeper .Values.ports.redis }}
{{- if and (ne $trusted "all") (or $has_plain_port (not .Values.tls.requireClientCertificates)) }}true{{ end }}
{{- end }}

{{/*
Refuses to found a cluster that could never work. A restore always founds one, so its check needs no
lookup, and fails while the old volumes still exist. Only Helm itself can tell other foundings.
*/}}
{{- define "ringfence.checkFounding" -}}
{{- $volume := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" (include "ringfence.name" .)) }}
{{- $is_first := and (include "ringfence.runsHooks" .) (not $volume) (not (include "ringfence.installedCluster" .)) }}
{{- if or .Values.restore $is_first }}
{{- $trusted := include "ringfence.settings" . | fromJson | dig "trusted_network" "" | lower }}
{{- if not (or .Values.tls.peerSecret (has $trusted (list "peers" "all"))) }}
{{- fail "A new cluster must keep other pods from passing as members. Set tls.peerSecret, or settings.trusted_network=peers." }}
{{- end }}
{{- if and .Values.backup.claim (include "ringfence.beginsClosed" .) (not .Values.roles.adminSecret) }}
{{- fail "A new cluster is closed, so its backups must log in. Set roles.adminSecret." }}
{{- end }}
{{- end }}
{{- end }}

{{/*
Lets the first pod add the first admin, since only a member has a machine token. A cluster that has
users keeps them as they are.
*/}}
{{- define "ringfence.addFirstAdmin" -}}
as_machine() { HOME=/tmp/admin ringfence --credentials "$RINGFENCE_DATA_DIR/.machine-token" "$@"; }
add_first_admin() {
  until users=$(as_machine --json user list 2>/dev/null) && {
    [ "$users" ] || as_machine access on --admin {{ quote .Values.roles.admin }} --password-file /etc/ringfence/admin/password
  }; do sleep 2; done
  rm -rf /tmp/admin
}
if [ "$RINGFENCE_NODE_ID" = 1 ]; then add_first_admin >/dev/null & fi
{{- end }}
