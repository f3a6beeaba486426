# Builds or finds the programs that the measuring scripts run. They source it after lib.sh.

needs() {
    command -v "$1" >/dev/null || { say "$0 needs $1 for $2. On Debian: apt-get install $3"; exit 2; }
}

# find_example NAME: sets `example` to that program, and RINGFENCED to the server. Builds
# only what the directory RINGFENCE_BINARIES doesn't have.
find_example() {
    local given=${RINGFENCE_BINARIES:-}
    [[ -n $given ]] || build_programs --quiet
    RINGFENCED=${RINGFENCED:-$(realpath "${given:-$binaries}/ringfenced")}
    export RINGFENCED
    example=$given/examples/$1
    # In this tree's own build directory, the example may be older than its sources.
    if [[ -z $given || $given -ef $binaries || ! -x $example ]]; then
        cargo build --locked --quiet --profile "$profile" --workspace --example "$1"
        example=$binaries/examples/$1
    fi
}

# find_peers NAMES: sets `versus` to the directory of the peers' clients, and puts etcd on the PATH.
# systems/zookeeper.py fetches ZooKeeper.
find_peers() {
    versus=$(realpath -m "${RINGFENCE_VERSUS:-$target/versus/release}")
    if [[ $1 == *zookeeper* ]]; then
        needs java ZooKeeper default-jdk-headless
        [[ -n ${ZOOKEEPER_JAR:-} ]] || needs mvn ZooKeeper maven
    fi
    if [[ $1 != none && -z ${RINGFENCE_VERSUS:-} ]]; then
        needs protoc "etcd's client" "protobuf-compiler libprotobuf-dev"
        CARGO_TARGET_DIR=$target/versus cargo build --locked --release --manifest-path src/tools/versus/Cargo.toml
    fi
    [[ $1 != *etcd* ]] || find_etcd
}

# Puts etcd on the PATH: the one in the directory RINGFENCE_ETCD, or else a build of etcd-server.
find_etcd() {
    local etcd
    etcd=$(realpath -m "${RINGFENCE_ETCD:-$target/tools/etcd/bin}")
    if [[ -z ${RINGFENCE_ETCD:-} ]] && command -v go >/dev/null; then
        go build -C scripts/internal/benchmark/etcd-server -o "$etcd/etcd" .
    fi
    PATH=$etcd:$PATH
    command -v etcd >/dev/null || { say "$0 needs Go to build etcd, or an installed etcd."; exit 2; }
}
