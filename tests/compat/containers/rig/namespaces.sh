# The rig's namespaces and cgroups. `rig` sources this file, and sets its variables.
# shellcheck shell=bash disable=SC2154

start_time() { cut -d' ' -f22 "/proc/$1/stat"; }

# Prints the id of the namespaces' first process. Fails if it has ended, also if the id is reused.
first_process() {
    local pid began
    { read -r pid began <"$state/pid" && [[ $(start_time "$pid") == "$began" ]]; } 2>/dev/null &&
        echo "$pid"
}

# They lie below the caller's own cgroups, so that the caller's limits still hold.
make_cgroups() {
    local group name own top each file
    group=ringfence-rig-$(cksum <<<"$RIG" | cut -d' ' -f1)
    : >"$state/cgroups"
    while IFS=: read -r _ name own; do
        name=${name#name=}
        top=/sys/fs/cgroup/${name:-unified}${own%/}/$group
        [[ -d ${top%/*} ]] || continue
        echo "$top" >>"$state/cgroups"
        for each in "$top" "$top/own"; do
            mkdir -p "$each"
            [[ $name == cpuset ]] || continue
            for file in cpuset.{cpus,mems}; do cat "${each%/*}/$file" >"$each/$file"; done
        done
        # A cgroup weighs as much as one process, and this one holds about twenty.
        [[ ,$name, != *,cpu,* ]] || echo 6144 >"$top/cpu.shares"
    done </proc/self/cgroup
}

# join_cgroups [CHILD]
join_cgroups() {
    local each
    while read -r each; do echo $$ >"$each/${1-.}/cgroup.procs"; done <"$state/cgroups"
}

up() {
    local pid
    ! first_process >/dev/null || fail "it is up already"
    mkdir -p "$state"/{log,lib,home,etc,etc.work}
    make_cgroups
    setsid "$self" inner leave_the_machine >"$state/log/first" 2>&1 </dev/null &
    await "the namespaces" test -e "$state/ready"
    pid=$(pgrep -P "$(<"$state/parent")")
    echo "$pid $(start_time "$pid")" >"$state/pid"
}

leave_the_machine() {
    join_cgroups
    echo $$ >"$state/parent"
    exec unshare --mount --net --pid --uts --ipc --cgroup --fork --mount-proc "$self" inner be_first
}

be_first() {
    # In the machine's own namespaces, the next lines would wreck it.
    (($$ == 1)) || fail "this isn't the first process of a namespace"
    hostname node
    mount_sys
    mount_private_directories
    protect_settings
    mount --make-rshared /
    make_network
    touch "$state/ready"
    exec "$debian/bin/catatonit" -P
}

# The engines see only the rig's cgroups, and only its network devices.
mount_sys() {
    local name at
    mount -t sysfs sysfs /sys
    mount -t tmpfs cgroups /sys/fs/cgroup
    while IFS=: read -r _ name _; do
        at=${name#name=}
        at=/sys/fs/cgroup/${at:-unified}
        mkdir "$at"
        case $name in
        "") mount -t cgroup2 cgroup2 "$at" ;;
        name=*) mount -t cgroup -o "none,$name" cgroup "$at" ;;
        *) mount -t cgroup -o "$name" cgroup "$at" ;;
        esac
    done </proc/self/cgroup
}

mount_private_directories() {
    local each
    for each in /run /var/log /opt /usr/libexec; do
        [[ ! -d $each ]] || mount -t tmpfs private "$each"
    done
    mount --bind "$state/lib" /var/lib
    mount -t overlay -o "lowerdir=/etc,upperdir=$state/etc,workdir=$state/etc.work" etc /etc
    rm -f /etc/{resolv.conf,hosts}
    echo "nameserver 127.0.0.1" >/etc/resolv.conf
    printf '%s\n' "127.0.0.1 localhost" "$node node" >/etc/hosts
}

# These settings are the whole machine's, and the kubelet would change some. So they are read-only
# here, and it finds the values that it wants in plain files.
protect_settings() {
    local each file
    for each in /proc/sys/{kernel,vm,fs} /sys/{kernel,module}; do
        [[ ! -d $each ]] || mount --bind -o ro "$each" "$each"
    done
    for each in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        file=/run/${each//\//.}
        echo "${each#*=}" >"$file"
        mount --bind "$file" "/proc/sys/${each%=*}"
    done
}

make_network() {
    ip link set lo up
    ip link add node type bridge
    ip address add "$node/24" dev node
    ip link set node up
    # Services' addresses need a default route. This one ends at a bridge without ports.
    ip route add default dev node
    sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
}

inside() {
    local pid
    pid=$(first_process) || fail "it isn't up"
    join_cgroups own
    # Only these variables, so that no tool finds another cluster, engine or proxy.
    exec nsenter --target "$pid" --mount --net --pid --uts --ipc --cgroup -W "$PWD" env -i \
        PATH="$RIG_TOOLS/conda/bin:$debian/bin:$debian/sbin:$PATH" HOME="$state/home" \
        RIG="$RIG" RIG_TOOLS="$RIG_TOOLS" KUBECONFIG="$state/kubeconfig" \
        LD_LIBRARY_PATH="$debian/lib/x86_64-linux-gnu:$debian/../lib/x86_64-linux-gnu" "$@"
}

down() {
    local pid each
    # The kernel ends all processes of a namespace with its first one.
    if pid=$(first_process); then
        kill -KILL "$pid"
        await "the end of its processes" test ! -e "/proc/$pid/ns/pid"
    fi
    [[ ! -e $state/cgroups ]] || while read -r each; do
        [[ ! -d $each ]] || await "the removal of $each" find "$each" -depth -type d -delete
    done <"$state/cgroups"
    rm -rf "$state"
}
