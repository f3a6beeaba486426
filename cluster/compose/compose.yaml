# Three members in containers, for development: docker compose -f cluster/compose/compose.yaml up --build
# docs/install.md shows how to use the released image instead, with RINGFENCE_IMAGE, and how to add
# the first admin. Until then, the members refuse all clients.
# Every key of the configuration is a variable here: RINGFENCE_ and the key in capitals.
# Clients inside the network reach node1:7601 and so on; from the host only the port of each node that is published here.
name: ringfence

x-container: &container
  build:
    context: ../..
    dockerfile: cluster/compose/Dockerfile
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  depends_on:
    certificates: {condition: service_completed_successfully}
  restart: on-failure:5
  # Longer than the server's own 5 s.
  stop_grace_period: 15s
  ulimits:
    nofile: 65536

x-settings: &settings
  RINGFENCE_CLUSTER: compose
  RINGFENCE_DATA_DIR: /var/lib/ringfence/data
  RINGFENCE_CLIENT_LISTEN: 0.0.0.0:7601
  RINGFENCE_PEER_LISTEN: 0.0.0.0:7611
  RINGFENCE_PEER_TLS_CERT: /etc/ringfence/peer/node1.pem
  RINGFENCE_PEER_TLS_KEY: /etc/ringfence/peer/node1.key
  RINGFENCE_PEER_TLS_CA: /etc/ringfence/peer/ca.pem
  # This comes from your environment. With `all`, every user and program of this machine may do everything.
  RINGFENCE_TRUSTED_NETWORK:
  # The image's health check asks there.
  RINGFENCE_METRICS_LISTEN: 0.0.0.0:7621
  RINGFENCE_LOG_FORMAT: json
  RINGFENCE_MEMBERS: 1=node1:7601/node1:7611,2=node2:7601/node2:7611,3=node3:7601/node3:7611

services:
  # Every local user can reach a container's ports, published or not. So the members know each other
  # by a certificate, which this job signs anew at each `up`, with the same CA.
  certificates:
    <<: *container
    image: ${RINGFENCE_IMAGE:-ringfence-certificates}
    entrypoint: [ringfence-cluster, certs, /var/lib/ringfence, --nodes=1, --days=3650]
    command: [--host=node1, --host=node2, --host=node3]
    healthcheck: {disable: true}
    network_mode: none
    volumes: ["certificates:/var/lib/ringfence"]
  node1:
    <<: *node
    # Builds of one tag would collide. The other members' tags share this image's layers.
    image: ${RINGFENCE_IMAGE:-ringfence}
    environment:
      <<: *settings
      RINGFENCE_NODE_ID: "1"
      RINGFENCE_CLIENT_ADDRESS: node1:7601
      RINGFENCE_PEER_ADDRESS: node1:7611
    volumes: ["node1:/var/lib/ringfence", "certificates:/etc/ringfence/peer:ro"]
    ports: ["127.0.0.1:7601:7601"]
  node2:
    <<: *node
    image: ${RINGFENCE_IMAGE:-ringfence-node2}
    environment:
      <<: *settings
      RINGFENCE_NODE_ID: "2"
      RINGFENCE_CLIENT_ADDRESS: node2:7601
      RINGFENCE_PEER_ADDRESS: node2:7611
    volumes: ["node2:/var/lib/ringfence", "certificates:/etc/ringfence/peer:ro"]
    ports: ["127.0.0.1:7602:7601"]
  node3:
    <<: *node
    image: ${RINGFENCE_IMAGE:-ringfence-node3}
    environment:
      <<: *settings
      RINGFENCE_NODE_ID: "3"
      RINGFENCE_CLIENT_ADDRESS: node3:7601
      RINGFENCE_PEER_ADDRESS: node3:7611
    volumes: ["node3:/var/lib/ringfence", "certificates:/etc/ringfence/peer:ro"]
    ports: ["127.0.0.1:7603:7601"]

volumes:
  certificates:
  node1:
  node2:
  node3:
