{{/* Refuses values that contradict each other. */}}
{{- define "ringfence.checkValues" -}}
{{- /* It names Services, and YAML would read a name such as `no` as a boolean. */}}
{{- $name := include "ringfence.name" . }}
{{- $source := empty .Values.fullnameOverride | ternary "The release's name" "fullnameOverride" }}
{{- if or (not (regexMatch "^[a-z][a-z0-9-]*$" $name)) (has $name (list "y" "n" "yes" "no" "on" "off" "true" "false" "null")) }}
{{- fail (printf "%s can't be %s. Begin with a letter, use no dots, and avoid YAML's words, such as no and null." $source $name) }}
{{- end }}
{{- /* Kubernetes allows 52 characters for a StatefulSet, and for the CronJob NAME-backup. */}}
{{- $length_max := empty .Values.backup.claim | ternary 52 45 }}
{{- if gt (len $name) $length_max }}
{{- fail (printf "%s is too long for Kubernetes. Use at most %d characters." $source $length_max) }}
{{- end }}
{{- $tls := .Values.tls }}
{{- $taken := list 7601 7611 7621 }}
{{- range $name, $port := .Values.ports }}
{{- if $port }}
{{- if or (lt (int $port) 1024) (has (int $port) $taken) }}
{{- fail (printf "ports.%s is %d. Choose a port above 1023 that the pod doesn't use yet." $name (int $port)) }}
{{- end }}
{{- $taken = append $taken (int $port) }}
{{- if and (hasSuffix "Tls" $name) (not $tls.clientSecret) }}
{{- fail (printf "ports.%s needs tls.clientSecret." $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- if and (or $tls.requireClientCertificates $tls.jobSecret) (not $tls.clientSecret) }}
{{- fail "Client certificates need tls.clientSecret." }}
{{- end }}
{{- with (.Values.settings).client_certificates }}
{{- if or (ne (toString .) "optional") $tls.requireClientCertificates (not $tls.clientSecret) }}
{{- fail "For optional client certificates, set settings.client_certificates=optional and tls.clientSecret. For required ones, set only tls.requireClientCertificates." }}
{{- end }}
{{- end }}
{{- if and $tls.requireClientCertificates (or .Values.roles.adminSecret .Values.backup.claim) (not $tls.jobSecret) }}
{{- fail "The jobs for roles and backups need a client certificate. Name its Secret in tls.jobSecret." }}
{{- end }}
{{- /* The server ignores unknown variables, because other programs share the prefix RINGFENCE_. */}}
{{- $keys := .Files.Get "files/keys.txt" | trim | splitList "\n" }}
{{- range $key, $value := include "ringfence.settings" . | fromJson }}
{{- if not (has $key $keys) }}
{{- fail (printf "settings.%s isn't a key of the server. Keys look like history_bytes, and docs/configuration.md lists them." $key) }}
{{- end }}
{{- if has $key (list "members" "join" "found_without" "founding_wait_ms" "node_id" "cluster" "data_dir") }}
{{- fail (printf "settings.%s could found a second cluster, so the chart sets it. Use the values cluster, members and restore." $key) }}
{{- end }}
{{- if regexMatch "_listen$|^(client|peer)_(address|tls_)" $key }}
{{- fail (printf "The chart sets %s itself. Use the values ports and tls." $key) }}
{{- end }}
{{- if hasPrefix "/etc/ringfence/secrets/" $value }}
{{- $secret := index (splitList "/" $value) 4 }}
{{- if not (has $secret (include "ringfence.secretNames" $.Values.extraSecrets | fromJsonArray)) }}
{{- fail (printf "settings.%s names a file of the Secret %s. Add that Secret to extraSecrets." $key $secret) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* With other names, Helm would delete the cluster, and found an empty one on new volumes. */}}
{{- define "ringfence.checkName" -}}
{{- $name := include "ringfence.name" . }}
{{- if and .Release.IsUpgrade (not (include "ringfence.installedCluster" .)) (ne (int .Values.forceRevision) .Release.Revision) }}
{{- range (lookup "v1" "Service" .Release.Namespace "").items }}
{{- $notes := .metadata.annotations | default dict }}
{{- /* A parent chart may have several installations, each under its alias. */}}
{{- $is_ours := and (eq (get $notes "meta.helm.sh/release-name") $.Release.Name) (eq (get $notes "ringfence/chart" | default $.Chart.Name) $.Chart.Name) }}
{{- if and $is_ours (hasKey $notes "ringfence/cluster") }}
{{- fail (printf "The installed objects are called %s, and the name %s would replace them with an empty cluster. Set fullnameOverride=%s. If you want an empty cluster, set forceRevision=%d." .metadata.name $name .metadata.name $.Release.Revision) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses upgrades that would harm the installed cluster. `helm template` sees none. */}}
{{- define "ringfence.checkUpgrade" -}}
{{- $name := include "ringfence.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $old := dig "metadata" "annotations" (dict) (lookup "v1" "Service" .Release.Namespace $name) }}
{{- with include "ringfence.installedCluster" . }}
{{- if eq . (include "ringfence.cluster" $) }}
{{- if and $.Values.restore (ne (get $old "ringfence/restore") "true") }}
{{- fail (printf "A restore makes a new cluster. Set cluster to another name than %s." .) }}
{{- end }}
{{- else if not $.Values.restore }}
{{- fail (printf "The installed cluster is called %s, and only a restore renames it. Leave the value cluster empty." .) }}
{{- else if $set }}
{{- fail (printf "The old cluster must stop before a restore. Delete the StatefulSet %s and its volumes first." $name) }}
{{- end }}
{{- end }}
{{- if and $set (not .Values.shrink) }}
{{- if gt (int $set.spec.replicas) (int .Values.members) }}
{{- fail (printf "The cluster has %d pods, and members is %d. To shrink it, remove the last members with `ringfence cluster remove`, then set shrink=true." (int $set.spec.replicas) (int .Values.members)) }}
{{- end }}
{{- end }}
{{- /* A roll stops the last pod whatever the others' state. */}}
{{- $pods := include "ringfence.pods" . | fromJson }}
{{- if and $pods (lt $pods.ready $pods.replicas) (ne (int .Values.forceRevision) .Release.Revision) }}
{{- $count := printf "Only %d of %d members are ready" (int $pods.ready) (int $pods.replicas) }}
{{- if include "ringfence.lacksMajority" . }}
{{- fail (printf "%s, so a roll would never get past its first pod. If this upgrade is the repair, set forceRevision=%d. Then replace all pods at once, which keeps their data: %s" $count .Release.Revision (include "ringfence.deletePods" .)) }}
{{- end }}
{{- fail (printf "%s, so restarting another could cost the majority. Bring them back first. If this upgrade is the repair, set forceRevision=%d." $count .Release.Revision) }}
{{- end }}
{{- end }}
