# docs/kubernetes.md explains how to install, resize and restore.

# All objects' names begin with this NAME, by default the release's. It can't change after the
# install. Set it if the chart is a dependency, whose parent may use `enabled` as its condition.
fullnameOverride: ""

# The cluster's name, which no other installation may have. By default an installed cluster keeps
# its name, and a new one is called NAME.NAMESPACE. It can change only with a restore.
cluster: ""
# 3 members survive one failure, and 5 survive two.
members: 3
# Confirms that `ringfence cluster remove` has removed members 4 and 5, so that their pods may go.
# A job checks that before the upgrade.
shrink: false
# Makes the first pod wait for a backup while its volume is empty. The others wait for that pod.
restore: false
# Lets the upgrade to this Helm revision go ahead although members aren't ready. The refusal names it.
forceRevision: 0
# A pod that starts beside ready members stays unready for this long, so that a roll waits. Keep it
# above the time for which your DNS caches a pod's address, which is 30 s on most clusters.
minReadySeconds: 35
# Stores the chart's addresses in each member's data before it starts. See "Upgrading".
readdress: false

# By default, the name under which the released image loads: localhost/ringfence:VERSION.
image: ""
imagePullPolicy: IfNotPresent
# Before an upgrade to another image, a job must run that image within this time. 0 skips the job.
imageCheckSeconds: 60
# Names of Secrets, such as [regcred].
imagePullSecrets: []

# Port 7601 always serves gRPC, etcd's API, HTTP and the operators' page. These ports are off at 0.
# Those with TLS need tls.clientSecret; the other two never have TLS.
ports:
  zookeeper: 0 # usually 2181
  zookeeperTls: 0 # 2281
  redis: 0 # 6379
  redisTls: 0 # 6380

# Names of Secrets with tls.crt, tls.key and ca.crt. Members notice renewed certificates.
tls:
  # For the client ports. It must name NAME, and for each pod NAME-N.NAME-members and
  # NAME-N.NAME-members.NAMESPACE.svc.
  clientSecret: ""
  # For the peer port. It must name NAME-N.NAME-members, for server and client authentication.
  # Without it, Helm generates certificates for a new release. An older release, and tools that use
  # `helm template`, need it or settings.trusted_network.
  peerSecret: ""
  # Requires client certificates from the ca.crt of clientSecret. To accept them beside passwords,
  # set settings.client_certificates to optional instead.
  requireClientCertificates: false
  # If they are required, the certificate for the chart's jobs and for `ringfence` in the pods.
  jobSecret: ""

roles:
  # The name of a Secret with the key `password`. The chart then adds the admin and enforces roles,
  # and backups log in as that admin. Without it, a new cluster refuses all clients.
  adminSecret: ""
  admin: admin

backup:
  # The name of your PersistentVolumeClaim for backups; none are taken without it. It isn't part of
  # the release, so it outlives an uninstall.
  claim: ""
  schedule: "17 * * * *"
  # How many files of this cluster to keep.
  keep: 24

monitoring:
  # These two need the Prometheus operator. The job's name is NAME.
  podMonitor: false
  alerts: false
  # Labels by which your Prometheus selects them.
  labels: {}
  # A ConfigMap for Grafana's sidecar.
  dashboard: false

# Other keys of docs/configuration.md, such as `history_bytes: 134217728`. Unknown keys are refused.
settings: {}
# Names of Secrets with files for settings such as jwt_keys and zookeeper_sasl_jaas. The members see
# each key of a Secret as /etc/ringfence/secrets/NAME/KEY.
extraSecrets: []

# The disk must really sync when it says so. Kubernetes can't change these two after the install.
storage:
  size: 8Gi
  className: ""

# Up to 1 GiB is for the server, and the rest for its state.
resources:
  requests: {cpu: 250m, memory: 2Gi}
  limits: {memory: 2Gi}
# For the chart's jobs. By default they request 50m and 64Mi, and may use 512Mi. They have the
# members' limits on CPU and ephemeral storage, if any.
jobResources: {}

# Members on one node are lost together. Turn this off only to try things.
oneMemberPerNode: true
# Lets only members reach the peer port, if your network plugin enforces policies.
networkPolicy: true
clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
# A constraint without a labelSelector counts the members.
topologySpreadConstraints: []
priorityClassName: ""
podAnnotations: {}
# The id of the pods' user and group, or `assigned` if the platform chooses them. `auto` means
# `assigned` on OpenShift, and 7601 elsewhere.
userId: auto
