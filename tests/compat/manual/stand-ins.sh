# Replaces the commands that would build, or need other machines. `scripts/manual --help` lists
# them. $MACHINES has a directory for each host.
set -Eeuo pipefail
trap 'echo "failed: $BASH_COMMAND" >&2' ERR

cargo() {
    case $* in
    build\ *) ;;
    "run --example "*)
        if [[ -x target/debug/examples/$3 ]]; then
            "target/debug/examples/$3"
        else
            echo "skipped: the example $3 isn't built"
        fi
        ;;
    *) return 1 ;;
    esac
}
for script in scripts/{demo,test,simulate}; do
    eval "$script() { [[ -x $script ]]; }"
done

# Like the real one, it joins its arguments and passes none of the caller's settings on.
ssh() (
    cd "$MACHINES/${1#root@}" || exit 255
    unset "${!RINGFENCE_@}"
    HOME=$PWD
    eval "${*:2}"
)

scp() {
    local word paths=()
    for word; do
        if [[ $word =~ ^root@([^:]+):(.*) ]]; then
            # Unquoted, because the remote side expands patterns.
            paths+=("$MACHINES/${BASH_REMATCH[1]}"/${BASH_REMATCH[2]})
        else
            paths+=("$word")
        fi
    done
    cp --no-dereference "${paths[@]}"
}

apt-get() {
    [[ "$1 $2" == "install -y" && -e ${!#} ]]
    if [[ -e etc/ringfence/node.toml ]]; then
        if [[ -e run/pid ]]; then systemctl restart ringfenced; fi
        return
    fi
    local from=$MACHINES/checkout
    cp --no-dereference "$from"/target/debug/{ringfenced,ringfence} usr/bin
    cp "$from/cluster/systemd/ringfenced.service" etc/systemd/system
    install -Dt usr/share/ringfence "$from/cluster/monitoring/alerts.yaml"
    mkdir -p etc/ringfence var/lib/ringfence
    sed -E "s/^(cluster|node_id|members) =/#&/; s/[$]host/${PWD##*/}/" \
        "$from/cluster/systemd/node.toml" >etc/ringfence/node.toml
}

unit_setting() { sed -n "s/^$1=//p" etc/systemd/system/ringfenced.service; }

# witness.sh replaces these two.
after_start() { :; }
after_stop() { :; }

systemctl() {
    local name
    case $* in
    "start ringfenced" | "enable --now ringfenced")
        if [[ -e run/pid ]]; then return 0; fi
        # This address stands for 0.0.0.0, also in a file that came from another machine.
        sed -i -E "s/^([a-z]+_listen = \")[^:]*/\1${PWD##*/}/" etc/ringfence/node.toml
        mkdir -p "var/lib/$(unit_setting StateDirectory)" run/credentials/ringfenced.service
        for name in $(unit_setting LoadCredential); do
            if [[ -e etc/credstore/$name ]]; then
                cp "etc/credstore/$name" run/credentials/ringfenced.service
            fi
        done
        # The server holds this lock until it has exited.
        flock --no-fork run/running $(unit_setting ExecStart) >>server.log 2>&1 &
        echo $! >run/pid
        after_start
        ;;
    "stop ringfenced" | "disable --now ringfenced")
        if [[ ! -e run/pid ]]; then return 0; fi
        kill "$(<run/pid)"
        flock run/running true
        rm -r run/pid run/credentials
        after_stop
        ;;
    "restart ringfenced") systemctl stop ringfenced && systemctl start ringfenced ;;
    *) return 1 ;;
    esac
}

# Waits until the last background command has written a line that matches $1 to the file $2.
await_output() {
    until grep -s "$1" "$2"; do
        kill -0 $! || { cat "$2" && return 1; }
        sleep 0.1
    done
}

until_ctrl_c() (
    output=$(mktemp)
    "$@" >"$output" &
    echo "$1 began with: $(await_output . "$output")"
    kill $!
    wait $! || true
)

for tool in etcdctl grpcurl promtool; do
    if ! command -v "$tool" >/dev/null; then
        eval "$tool() { echo 'skipped: $tool is not installed'; }"
    fi
done
