{{/* Prints `true` if a new cluster with these values begins with roles on. */}}
{{- define "ringfence.beginsClosed" -}}
{{- $trusted := include "ringfence.settings" . | fromJson | dig "trusted_network" "" | lower }}
{{- $has_plain_port := or .Values.ports.zookeeper .Values.ports.redis }}
{{- if and (ne $trusted "all") (or $has_plain_port (not .Values.tls.requireClientCertificates)) }}true{{ end }}
{{- end }}

{{/* Refuses a first install that could never work. Only Helm itself can tell that it is the first. */}}
{{- define "ringfence.checkFounding" -}}
{{- $volume := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" (include "ringfence.name" .)) }}
{{- if and (include "ringfence.runsHooks" .) .Release.IsInstall (not $volume) (not (include "ringfence.installedCluster" .)) }}
{{- if not (or .Values.tls.peerSecret (include "ringfence.settings" . | fromJson | dig "trusted_network" "")) }}
{{- fail "Without networkPolicy, any pod could pass as a member. Set tls.peerSecret, or settings.trusted_network=peers." }}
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
