# Three members on Kubernetes, without Helm: kubectl apply -f cluster/kubernetes/ringfence.yaml
# First set both `image` lines, and make the Secret for the peer port. "Without Helm" in
# docs/kubernetes.md says how, and what to do if your running cluster has no TLS there.
# `scripts/release manifest` generates this file from packaging/chart.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ringfence
spec:
  podSelector:
    matchLabels: {app: ringfence}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7601}
        - {port: 7621}
    # Only members need the peer port.
    - from: [{podSelector: {matchLabels: {app: ringfence}}}]
      ports: [{port: 7611}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ringfence
spec:
  # One member at a time, so that a majority stays.
  maxUnavailable: 1
  selector:
    matchLabels: {app: ringfence}
---
apiVersion: v1
kind: Service
metadata:
  name: ringfence
  labels: {app: ringfence}
  annotations:
    ringfence/chart: "ringfence"
    ringfence/cluster: "ringfence.NAMESPACE"
    ringfence/peer-secret: "ringfence-tls"
    ringfence/restore: "false"
spec:
  ipFamilyPolicy: PreferDualStack
  # Any ready member takes any call.
  selector: {app: ringfence}
  ports:
    - {name: client, port: 7601}
---
apiVersion: v1
kind: Service
metadata:
  name: ringfence-page
  labels: {app: ringfence}
spec:
  ipFamilyPolicy: PreferDualStack
  # Operators need the page most while no member is ready.
  publishNotReadyAddresses: true
  selector: {app: ringfence}
  ports:
    - {name: http, port: 7601}
---
apiVersion: v1
kind: Service
metadata:
  name: ringfence-members
  labels: {app: ringfence}
spec:
  # Gives each pod a stable name. Members must find each other before they can become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: ringfence}
  ports:
    - {name: client, port: 7601}
    - {name: peer, port: 7611}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ringfence
spec:
  serviceName: ringfence-members
  replicas: 3
  # The first pod can't become ready alone.
  podManagementPolicy: Parallel
  # The pods wait by themselves; see startupProbe. Kubernetes before 1.34 ignores this field, and
  # from 1.37 on it deletes all outdated pods at once that have been ready for less than its time.
  minReadySeconds: 0
  selector:
    matchLabels: {app: ringfence}
  template:
    metadata:
      labels: {app: ringfence}
    spec:
      # Covers the pause before the stop, and the server's own 5 s.
      terminationGracePeriodSeconds: 65
      # Kubernetes would add variables such as RINGFENCE_PORT, which look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsUser: 7601
        runAsGroup: 7601
        fsGroup: 7601
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # Members on one node are lost together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: ringfence}
      containers:
        - name: ringfenced
          image: "ringfence"
          imagePullPolicy: IfNotPresent
          # `kubectl describe` then shows why the container has failed.
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          command: ["/bin/sh", "-c"]
          args:
            - |
              [ "$RINGFENCE_CLUSTER" = "ringfence.$NAMESPACE" ] && has_default_name=yes || has_default_name=
              # A name may have 64 characters.
              if [ ${#RINGFENCE_CLUSTER} -gt 64 ]; then
                RINGFENCE_CLUSTER=$(printf %.47s-%.16s "$RINGFENCE_CLUSTER" "$(echo "$RINGFENCE_CLUSTER" | sha256sum)")
              fi
              # Up to version 0.6.0, the default name was `kubernetes`. Such a cluster keeps it. A pod's name can
              # lead to another installation, so an empty member asks the Service.
              data=$RINGFENCE_DATA_DIR
              kept=${data%/*}/cluster-name
              keep() { echo "$1" >"$kept.new" && sync "$kept.new" && mv "$kept.new" "$kept"; }
              ask() {
                ringfence --endpoints ringfence:7601 --timeout 2s --json cluster status 2>/dev/null
              }
              await_name() {
                while sleep 3; do
                  case $(ask) in
                  *'"cluster_id":"e79cc51010ceb2dd"'*) echo "the cluster is called kubernetes, so this member restarts" && kill "$server" && return ;;
                  *cluster_id*) keep "$RINGFENCE_CLUSTER" && return ;;
                  esac
                done
              }
              if [ "$has_default_name" ] && [ ! -s "$kept" ]; then
                found='"verdict":"empty"'
                [ ! -e "$data/log" ] || found=$(ringfenced check --json "$data")
                case $found in
                *'"cluster_id":"e79cc51010ceb2dd"'*) keep kubernetes ;;
                *'"verdict":"empty"'*)
                  case $(ask) in
                  *'"cluster_id":"e79cc51010ceb2dd"'*) { [ ! -e "$data" ] || mv "$data" "$data.empty.$(date +%s)"; } && keep kubernetes ;;
                  *) read -r server _ </proc/self/stat; await_name & ;;
                  esac ;;
                *cluster_id*) keep "$RINGFENCE_CLUSTER" ;;
                esac
              fi
              [ ! "$has_default_name" ] || [ ! -s "$kept" ] || read -r RINGFENCE_CLUSTER <"$kept"
              # Pods count from 0, and members from 1.
              export RINGFENCE_NODE_ID=$((${HOSTNAME##*-} + 1))
              export RINGFENCE_CLIENT_ADDRESS=$HOSTNAME.ringfence-members.$NAMESPACE.svc:7601
              export RINGFENCE_PEER_ADDRESS=$HOSTNAME.ringfence-members:7611
              # Browsers may use only these names. Add an ingress's to the setting http_names.
              names=${RINGFENCE_HTTP_NAMES-}
              for name in ringfence ringfence-page; do
                names="$names $name $name.$NAMESPACE $name.$NAMESPACE.svc $name.$NAMESPACE.svc.cluster.local"
              done
              export RINGFENCE_HTTP_NAMES="$names"
              # A pod that isn't listed joins the cluster, and never founds one.
              case ",$RINGFENCE_MEMBERS" in *",$RINGFENCE_NODE_ID="*) ;; *) export RINGFENCE_JOIN=true ;; esac
              # [::] takes both families, but only if IPv6 is on. Scope 00 marks a routable address.
              while read -r _ _ _ scope _; do
                [ "$scope" = 00 ] || continue
                for port in CLIENT PEER METRICS; do
                  listen=$(printenv "RINGFENCE_${port}_LISTEN")
                  case $listen in 0.0.0.0:*) export "RINGFENCE_${port}_LISTEN=[::]:${listen##*:}" ;; esac
                done
              done 2>/dev/null </proc/net/if_inet6 || true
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
                    left=$(($(stat -c %Y /tmp/started) + 35 - $(date +%s)))
                    sleep $((left > 5 ? left : 5))
          env: &settings
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: RINGFENCE_CLUSTER, value: "ringfence.$(NAMESPACE)"}
            # With "true", the first pod waits for a backup while its data directory is empty.
            - {name: RESTORE, value: "false"}
            - {name: RINGFENCE_MEMBERS, value: "1=ringfence-0.ringfence-members.$(NAMESPACE).svc:7601/ringfence-0.ringfence-members:7611,2=ringfence-1.ringfence-members.$(NAMESPACE).svc:7601/ringfence-1.ringfence-members:7611,3=ringfence-2.ringfence-members.$(NAMESPACE).svc:7601/ringfence-2.ringfence-members:7611"}
            - {name: RINGFENCE_DATA_DIR, value: /var/lib/ringfence/data}
            - {name: RINGFENCE_CLIENT_LISTEN, value: "0.0.0.0:7601"}
            - {name: RINGFENCE_PEER_LISTEN, value: "0.0.0.0:7611"}
            - {name: RINGFENCE_METRICS_LISTEN, value: "0.0.0.0:7621"}
            - {name: RINGFENCE_PEER_TLS_CERT, value: /etc/ringfence/peer/tls.crt}
            - {name: RINGFENCE_PEER_TLS_KEY, value: /etc/ringfence/peer/tls.key}
            - {name: RINGFENCE_PEER_TLS_CA, value: /etc/ringfence/peer/ca.crt}
            - {name: RINGFENCE_LOG_FORMAT, value: "json"}
            # For `ringfence`, when an operator runs it with `kubectl exec`.
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: RINGFENCE_ENDPOINTS, value: "$(POD).ringfence-members:7601"}
          ports:
            - {name: client, containerPort: 7601}
            - {name: peer, containerPort: 7611}
            - {name: http, containerPort: 7621}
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
                  answer=$(timeout 5 bash -c ': <>/dev/tcp/ringfence/7601' 2>&1)
                  if [[ $answer != *connect:* ]]; then sleep 35; fi
                  touch /tmp/waited
            periodSeconds: 1
            timeoutSeconds: 95
          # A roll goes on once this member can serve. There is no livenessProbe: a member that can't
          # go on exits by itself, and one that waits for a leader or for disk space must keep running.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: &resources
            limits:
              memory: 2Gi
            requests:
              cpu: 250m
              memory: 2Gi
          volumeMounts: &volumes
            - {name: data, mountPath: /var/lib/ringfence}
            - {name: tmp, mountPath: /tmp}
            - {name: peer, mountPath: /etc/ringfence/peer, readOnly: true}
      initContainers:
        # Restores before the first pod's server starts. The other pods wait for that server, so none
        # founds an empty cluster. A second restore would make a second cluster, so the backup is
        # removed afterwards, and none is restored while another member serves.
        - name: restore
          image: "ringfence"
          imagePullPolicy: IfNotPresent
          # `kubectl describe` then shows why the container has failed.
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          command: ["/bin/sh", "-ec"]
          args:
            - |
              [ "$RESTORE" = true ] && [ "${HOSTNAME##*-}" = 0 ] || exit 0
              [ "$RINGFENCE_CLUSTER" = "ringfence.$NAMESPACE" ] && has_default_name=yes || has_default_name=
              # A name may have 64 characters.
              if [ ${#RINGFENCE_CLUSTER} -gt 64 ]; then
                RINGFENCE_CLUSTER=$(printf %.47s-%.16s "$RINGFENCE_CLUSTER" "$(echo "$RINGFENCE_CLUSTER" | sha256sum)")
              fi
              data=$RINGFENCE_DATA_DIR
              backup=${data%/*}/restore.backup
              host=$HOSTNAME.ringfence-members
              another_serves() {
                for pod in 1 2; do
                  RINGFENCE_METRICS_LISTEN=ringfence-$pod.ringfence-members:7621 timeout 2 ringfence-healthy 2>/dev/null && return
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
        - {name: tmp, emptyDir: {}}
        - {name: peer, secret: {secretName: "ringfence-tls"}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        # The disk must really sync: acknowledged writes have to survive a power cut.
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
