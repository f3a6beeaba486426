# The functions of docker.sh's trials. engines.py sets the variables in capitals.
# shellcheck shell=bash disable=SC2154

witness=$COMPOSE_PROJECT_NAME-witness

# Every container gets a label, by which `clean_up` finds it.
docker() {
    [[ $1 != run ]] || set -- run --label "trial=$COMPOSE_PROJECT_NAME" "${@:2}"
    command docker "$@"
}

own_containers() { docker ps --all --quiet --filter "label=trial=$COMPOSE_PROJECT_NAME"; }

clean_up() {
    for each in $(own_containers); do docker rm --force --volumes "$each"; done
    docker compose --file cluster/compose/compose.yaml down --volumes --timeout 0
}

describe() {
    docker ps --all
    docker compose --file cluster/compose/compose.yaml logs --tail 10
    describe_witness
}

# A client beside the engine, which reaches the published ports.
outside() { docker run --rm --network host --entrypoint ringfence "$IMAGE" "$@"; }

# start_witness NETWORK ENDPOINTS
start_witness() {
    docker run --detach --name "$witness" --network "$1" --env "RINGFENCE_ENDPOINTS=$2" \
        --env "TTL=$ttl" --env "PASSWORD=${password-}" --no-healthcheck \
        --entrypoint bash "$IMAGE" -c "$(<"$SUITE/witness.sh")"
    await_write
}

witness_log() { docker logs "$witness" 2>&1; }
stop_witness() { docker exec "$witness" touch /tmp/stop; }

is_healthy() { [[ $(docker inspect --format '{{.State.Health.Status}}' "$1") == healthy ]]; }

# Checks the one server that runs in the background, and stops it as a user would.
try_server() {
    local shell=$! server
    eventually prints . own_containers
    server=$(own_containers)
    eventually is_healthy "$server"
    outside lock run first -- true
    same "the server's user" "$(docker exec "$server" id -u)" 7601
    docker stop "$server"
    wait "$shell"
    eventually prints '^$' own_containers
}

# Root may lack CAP_SYS_RESOURCE, and then the engine can't raise this limit.
if (($(ulimit -Hn) < 65536)); then
    sed -i "s/nofile: 65536/nofile: $(ulimit -Hn)/" cluster/compose/compose.yaml
fi
