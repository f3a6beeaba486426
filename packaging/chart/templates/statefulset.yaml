{{- include "ringfence.checkValues" . }}
{{- include "ringfence.checkName" . }}
{{- include "ringfence.checkUpgrade" . }}
{{- include "ringfence.checkFounding" . }}
{{- $name := include "ringfence.name" . }}
{{- $ports := include "ringfence.ports" . | fromJson }}
{{- $pause := kindIs "invalid" .Values.minReadySeconds | ternary 35 .Values.minReadySeconds | int -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}-members
  replicas: {{ .Values.members }}
  # The first pod can't become ready alone.
  podManagementPolicy: Parallel
  # The pods wait by themselves; see startupProbe. Kubernetes before 1.34 ignores this field, and
  # from 1.37 on it deletes all outdated pods at once that have been ready for less than its time.
  minReadySeconds: 0
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {app: {{ $name }}}
      {{- with .Values.podAnnotations }}
      annotations: {{ include "ringfence.strings" (list "podAnnotations" .) }}
      {{- end }}
    spec:
      # Covers the pause before the stop, and the server's own 5 s.
      terminationGracePeriodSeconds: {{ add 30 $pause }}
      {{- include "ringfence.pod" . | nindent 6 }}
      {{- if .Values.oneMemberPerNode }}
      affinity:
        podAntiAffinity:
          # Members on one node are lost together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: {{ $name }}}
      {{- end }}
      {{- if .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ include "ringfence.topologySpreadConstraints" . }}
      {{- end }}
      containers:
        - name: ringfenced
          {{- include "ringfence.image" . | nindent 10 }}
          command: ["/bin/sh", "-c"]
          args:
            - |
              {{- include "ringfence.clusterScript" . | nindent 14 }}
              {{- include "ringfence.keepFormerName" . | nindent 14 }}
              # Pods count from 0, and members from 1.
              export RINGFENCE_NODE_ID=$((${HOSTNAME##*-} + 1))
              export RINGFENCE_CLIENT_ADDRESS=$HOSTNAME.{{ $name }}-members.$NAMESPACE.svc:7601
              export RINGFENCE_PEER_ADDRESS=$HOSTNAME.{{ $name }}-members:7611
              # Browsers may use only these names. Add an ingress's to the setting http_names.
              names=${RINGFENCE_HTTP_NAMES-}
              for name in {{ $name }} {{ $name }}-page; do
                names="$names $name $name.$NAMESPACE $name.$NAMESPACE.svc $name.$NAMESPACE.svc.{{ .Values.clusterDomain }}"
              done
              export RINGFENCE_HTTP_NAMES="$names"
              # A pod that isn't listed joins the cluster, and never founds one.
              case ",$RINGFENCE_MEMBERS" in *",$RINGFENCE_NODE_ID="*) ;; *) export RINGFENCE_JOIN=true ;; esac
              # [::] takes both families, but only if IPv6 is on. Scope 00 marks a routable address.
              while read -r _ _ _ scope _; do
                [ "$scope" = 00 ] || continue
                for port in CLIENT PEER METRICS{{ range $protocol, $_ := $ports }} {{ $protocol | replace "-" "_" | upper }}{{ end }}; do
                  listen=$(printenv "RINGFENCE_${port}_LISTEN")
                  case $listen in 0.0.0.0:*) export "RINGFENCE_${port}_LISTEN=[::]:${listen##*:}" ;; esac
                done
              done 2>/dev/null </proc/net/if_inet6 || true
              {{- if .Values.readdress }}
              [ ! -e "$RINGFENCE_DATA_DIR/log" ] || ringfenced readdress
              {{- end }}
              {{- if .Values.roles.adminSecret }}
              {{- include "ringfence.addFirstAdmin" . | nindent 14 }}
              {{- end }}
              exec ringfenced
          lifecycle:
            # In 5 s all nodes learn that no new connections go here. Pods that started together
            # haven't waited for the name caches, so a young pod does that now.
            preStop:
              exec:
                command:
                  - /bin/sh
                  - -c
                  - |
                    left=$(($(stat -c %Y /tmp/started) + {{ $pause }} - $(date +%s)))
                    sleep $((left > 5 ? left : 5))
          env: &settings
            {{- include "ringfence.memberVariables" . | trim | nindent 12 }}
            # For `ringfence`, when an operator runs it with `kubectl exec`.
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: RINGFENCE_ENDPOINTS, value: "$(POD).{{ $name }}-members:7601"}
            {{- with include "ringfence.clientTls" . }}{{ trim . | nindent 12 }}{{ end }}
          ports:
            - {name: client, containerPort: 7601}
            - {name: peer, containerPort: 7611}
            - {name: http, containerPort: 7621}
            {{- range $protocol, $port := $ports }}
            - {name: {{ $protocol }}, containerPort: {{ $port }}}
            {{- end }}
          # A new pod has a new address, and name caches keep the former one for up to 30 s. So beside
          # ready members it stays unready that long, which holds a roll and the next eviction back.
          # Without them clients are waiting, so it doesn't.
          startupProbe:
            exec:
              command:
                - /bin/bash
                - -c
                - |
                  [ ! -e /tmp/waited ] || exit 0
                  touch /tmp/started
                  # Only a refused connection shows that no member is ready. A failed lookup doesn't.
                  answer=$(timeout 5 bash -c ': <>/dev/tcp/{{ $name }}/7601' 2>&1)
                  if [[ $answer != *connect:* ]]; then sleep {{ $pause }}; fi
                  touch /tmp/waited
            periodSeconds: 1
            timeoutSeconds: {{ add 60 $pause }}
          # A roll goes on once this member can serve. There is no livenessProbe: a member that can't
          # go on exits by itself, and one that waits for a leader or for disk space must keep running.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: &resources
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts: &volumes
            - {name: data, mountPath: /var/lib/ringfence}
            {{- include "ringfence.memberMounts" . | trim | nindent 12 }}
      initContainers:
        # Restores before the first pod's server starts. The other pods wait for that server, so none
        # founds an empty cluster. A second restore would make a second cluster, so the backup is
        # removed afterwards, and none is restored while another member serves.
        - name: restore
          {{- include "ringfence.image" . | nindent 10 }}
          command: ["/bin/sh", "-ec"]
          args:
            - |
              [ "$RESTORE" = true ] && [ "${HOSTNAME##*-}" = 0 ] || exit 0
              {{- include "ringfence.clusterScript" . | nindent 14 }}
              data=$RINGFENCE_DATA_DIR
              backup=${data%/*}/restore.backup
              host=$HOSTNAME.{{ $name }}-members
              another_serves() {
                for pod in {{ untilStep 1 (int .Values.members) 1 | join " " }}; do
                  RINGFENCE_METRICS_LISTEN={{ $name }}-$pod.{{ $name }}-members:7621 timeout 2 ringfence-healthy 2>/dev/null && return
                done
                return 1
              }
              [ -e "$data/log" ] || echo "waiting for $backup; if the other members have the data, turn the restore off instead"
              while [ -e "$data/restoring" ] || [ ! -e "$data/log" ]; do
                if [ -e "$data/restoring" ]; then mv "$data" "$data.cut-off.$(date +%s)"; fi
                if another_serves; then echo "another member serves, so this one rejoins without a backup"; break; fi
                if [ ! -e "$backup" ]; then sleep 1; continue; fi
                options=$(cat "$backup.options" 2>/dev/null || true)
                ringfenced restore "$backup" $options --node-id 1 --client-address "$host.$NAMESPACE.svc:7601" --peer-address "$host:7611" && break
                mv "$backup" "$backup.refused"
                echo "waiting for another $backup"
              done
              rm -f "$backup" "$backup.refused" "$backup.options"
          env: *settings
          resources: *resources
          volumeMounts: *volumes
      volumes:
        {{- include "ringfence.memberVolumes" . | trim | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        # The disk must really sync: acknowledged writes have to survive a power cut.
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
