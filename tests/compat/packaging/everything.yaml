# Turns every part of the chart on. The API server refuses booleans and numbers as labels or
# annotations, so the chart must turn these into strings.
ports: {zookeeper: 2181, zookeeperTls: 2281, redis: 6379, redisTls: 6380}
tls:
  clientSecret: ringfence-tls
  peerSecret: ringfence-tls
  requireClientCertificates: true
  jobSecret: ringfence-tls
roles: {adminSecret: ringfence-admin}
backup: {claim: ringfence-backups, keep: 2}
monitoring: {podMonitor: true, alerts: true, dashboard: true, labels: {release: prometheus, tier: 1}}
settings:
  history_bytes: 134217728
  http_names: [ops.example.net, page.example.net]
  zookeeper_hard_quotas: false
  zookeeper_sasl_jaas: /etc/ringfence/secrets/ringfence-logins/jaas.conf
  jwt_keys: /etc/ringfence/secrets/ringfence-logins/issuer.pem
  jwt_issuer: https://login.example.net
  jwt_audience: ringfence
  # The tests share their machine.
  election_timeout_ms_min: 1000
  election_timeout_ms_max: 1500
extraSecrets: [ringfence-logins]
storage: {size: 1Gi, className: fast}
imagePullSecrets: [{name: registry}, mirror]
nodeSelector: {disk: ssd, fast: true}
tolerations: [{key: dedicated, operator: Exists}, {key: spot, value: false}]
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
  - maxSkew: 1
    topologyKey: rack
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {tier: 1}
      matchExpressions: [{key: shard, operator: In, values: [1]}, {key: app, operator: Exists}]
podAnnotations: {team: platform, prometheus.io/scrape: true, budget: 100000000}
