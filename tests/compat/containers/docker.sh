# Each function is a trial on Docker, which `check_witness` of checks.sh ends. testbed/manual.py
# explains the lines `follow` and `quote`, which it replaces with the commands of docs/install.md.
# shellcheck shell=bash

image() {
    (
        follow the-image 1
    ) &
    try_server
    (
        follow the-image 2
    ) &
    try_server
    refuses /tmp docker run --rm --read-only "$IMAGE" --dev

    step "a member keeps its data in a volume"
    use_long_ttl
    server=$(docker run --detach --read-only -p 127.0.0.1:7601:7601 \
        --env RINGFENCE_DATA_DIR=/var/lib/ringfence/data "$IMAGE" --dev --client-listen 0.0.0.0:7601)
    eventually is_healthy "$server"
    start_witness host 127.0.0.1:7601
    outage_begins
    docker kill "$server"
    docker start "$server"
    outage_ends
}

compose() {
    docker load --input ringfence-*-image-*.tar.gz
    follow compose 1
    for port in 7601 7602 7603; do
        refuses 'trusted_network|may not' outside --endpoints "127.0.0.1:$port" kv put port "$port"
    done
    follow compose 2
    refuses "may not" outside kv put any value
    # The witness logs in as this user.
    password=$(openssl rand -hex 16)
    docker compose exec -T node1 ringfence --credentials /var/lib/ringfence/data/.machine-token \
        user add app --role admin --password-file - <<<"$password"
    start_witness "${COMPOSE_PROJECT_NAME}_default" node1:7601,node2:7601,node3:7601
    for member in node1 node2 node3; do
        docker compose restart "$member"
        docker compose up --no-build --wait
    done
}

compose-outages() {
    docker load --input ringfence-*-image-*.tar.gz
    export RINGFENCE_TRUSTED_NETWORK=all
    follow compose 1
    for port in 7601 7602 7603; do outside --endpoints "127.0.0.1:$port" kv put port "$port"; done
    use_long_ttl
    start_witness host 127.0.0.1:7601,7602,7603
    # A write that the killed member had begun may fail.
    outage_begins
    docker compose kill node2
    outage_ends
    outage_begins
    quote compose "compose down"
    follow compose 1
    outage_ends

    step "restore"
    remember_writes
    docker compose exec node1 ringfence backup /tmp/today.backup
    docker compose exec -T node1 cat /tmp/today.backup >today.backup
    outage_begins
    docker compose down --volumes
    sed -i 's/RINGFENCE_CLUSTER: compose/&-2/' "$COMPOSE_FILE"
    docker compose run --rm -T node1 restore - <today.backup
    follow compose 1
    outage_ends
}
