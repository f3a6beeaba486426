# Three members on Kubernetes: kubectl apply -f cluster/kubernetes/ringfence.yaml
# The image is built by cluster/compose/Dockerfile. Clients connect to ringfence.<namespace>:7601, operators open http://ringfence-page.<namespace>:7601/.
# The pods run in namespaces that enforce the "restricted" Pod Security Standard.
apiVersion: v1
kind: Service
metadata:
  name: ringfence
  labels: {app: ringfence}
spec:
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
  # The operators' page is needed most while no member is ready.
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
  # Gives each member the stable name ringfence-N.ringfence-members, ready or not: they must find each other to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: ringfence}
  ports:
    - {name: client, port: 7601}
    - {name: peer, port: 7611}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ringfence
spec:
  # A majority must stay: one member at a time.
  maxUnavailable: 1
  selector:
    matchLabels: {app: ringfence}
---
# Members trust each other: only members reach the peer port.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ringfence
spec:
  podSelector:
    matchLabels: {app: ringfence}
  policyTypes: [Ingress]
  ingress:
    # Probes and metrics come from outside, too.
    - ports: [{port: 7601}, {port: 7621}]
    - from: [{podSelector: {matchLabels: {app: ringfence}}}]
      ports: [{port: 7611}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ringfence
spec:
  serviceName: ringfence-members
  # RINGFENCE_MEMBERS below lists the founders. A further pod waits for `ringfence cluster add`; see docs/operations.md.
  replicas: 3
  # All at once: the first can't become ready alone.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: ringfence}
  template:
    metadata:
      labels: {app: ringfence}
    spec:
      # The pause before the stop, and more than the server's own 5 s.
      terminationGracePeriodSeconds: 30
      # Else Kubernetes would add variables such as RINGFENCE_PORT, which look like keys of the configuration.
      enableServiceLinks: false
      securityContext:
        runAsUser: 7601
        runAsGroup: 7601
        fsGroup: 7601
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          # Two members on one machine are lost together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: ringfence}
      containers:
        - name: ringfenced
          image: ringfence
          imagePullPolicy: IfNotPresent
          # A pod's number begins at 0, a member's at 1.
          command: ["/bin/sh", "-c"]
          args:
            - |
              export RINGFENCE_NODE_ID=$((${HOSTNAME##*-} + 1))
              export RINGFENCE_CLIENT_ADDRESS=$HOSTNAME.ringfence-members:7601
              export RINGFENCE_PEER_ADDRESS=$HOSTNAME.ringfence-members:7611
              # Browsers are answered under these names alone. Add that of an ingress.
              for name in ringfence ringfence-page; do
                names="$names $name $name.$NAMESPACE $name.$NAMESPACE.svc $name.$NAMESPACE.svc.cluster.local"
              done
              export RINGFENCE_HTTP_NAMES="$names"
              # A pod that isn't listed joins the cluster, and never founds one.
              case ",$RINGFENCE_MEMBERS" in *",$RINGFENCE_NODE_ID="*) ;; *) export RINGFENCE_JOIN=true ;; esac
              exec ringfenced
          securityContext: &unprivileged
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          lifecycle:
            # Meanwhile all nodes learn that no new connections go here.
            preStop: {exec: {command: [sleep, "5"]}}
          env: &settings
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # With "true", the first pod waits for a backup while its data directory is empty.
            - {name: RESTORE, value: "false"}
            - {name: RINGFENCE_CLUSTER, value: kubernetes}
            - {name: RINGFENCE_DATA_DIR, value: /var/lib/ringfence/data}
            - {name: RINGFENCE_CLIENT_LISTEN, value: "0.0.0.0:7601"}
            - {name: RINGFENCE_PEER_LISTEN, value: "0.0.0.0:7611"}
            - {name: RINGFENCE_METRICS_LISTEN, value: "0.0.0.0:7621"}
            - {name: RINGFENCE_LOG_FORMAT, value: json}
            - name: RINGFENCE_MEMBERS
              value: "1=ringfence-0.ringfence-members:7601/ringfence-0.ringfence-members:7611,\
                2=ringfence-1.ringfence-members:7601/ringfence-1.ringfence-members:7611,\
                3=ringfence-2.ringfence-members:7601/ringfence-2.ringfence-members:7611"
          ports:
            - {name: client, containerPort: 7601}
            - {name: peer, containerPort: 7611}
            - {name: http, containerPort: 7621}
          # Ready is who knows a leader and has caught up: only then is the next one restarted. HTTP has no TLS, whatever the other ports have.
          # There is no livenessProbe: a member that can't go on ends by itself, and one that waits for room on its disk, with its ports closed, or for a leader must
          # be left alone.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          # Up to 1 GiB for the server, and the rest for its state: give it more where ringfence_state_bytes grows.
          resources: &resources
            requests: {cpu: 250m, memory: 2Gi}
            limits: {memory: 2Gi}
          volumeMounts: &volume
            - {name: data, mountPath: /var/lib/ringfence}
      initContainers:
        # Restores before the first pod's server starts. The other pods wait for that server, so nobody founds an empty cluster. The backup
        # is removed afterwards: restored again after a lost disk, it would make a second cluster.
        - name: restore
          image: ringfence
          imagePullPolicy: IfNotPresent
          command: ["/bin/sh", "-ec"]
          args:
            - |
              [ "$RESTORE" = true ] && [ "${HOSTNAME##*-}" = 0 ] || exit 0
              data=$RINGFENCE_DATA_DIR
              backup=${data%/*}/restore.backup
              if [ -e "$data/restoring" ]; then mv "$data" "$data.cut-off.$(date +%s)"; fi
              if [ ! -e "$data/log" ]; then
                echo "waiting for $backup; if the other members have the data, set RESTORE to false instead"
                until [ -e "$backup" ]; do sleep 1; done
                host=$HOSTNAME.ringfence-members
                ringfenced restore "$backup" --node-id 1 --client-address "$host:7601" --peer-address "$host:7611"
              fi
              rm -f "$backup"
          securityContext: *unprivileged
          env: *settings
          resources: *resources
          volumeMounts: *volume
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        # A disk whose sync is a sync: what was acknowledged must survive a power cut.
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
