# The commands of the install steps in table.py. No other script installs system packages.
source "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
use_installed_tools

apt_get() { DEBIAN_FRONTEND=noninteractive apt-get -qq -o Acquire::Retries=3 -o DPkg::Lock::Timeout=120 "$@"; }

# missing PROGRAM:PACKAGE…: prints the packages of the programs that aren't on PATH.
missing() {
    local pair
    for pair; do command -v "${pair%:*}" >/dev/null || echo "${pair#*:}"; done
}

# missing_packages PACKAGE…: prints those that aren't installed.
missing_packages() {
    local name
    for name; do [[ $(dpkg-query -Wf '${db:Status-Status}' "$name" 2>/dev/null) == installed ]] || echo "$name"; done
}

install_packages() {
    (($#)) || return 0
    ((EUID == 0)) || { say "Only root can install these packages: $*" && return 1; }
    apt_get install -y --no-install-recommends "$@" >/dev/null
}

# Installing these packages would start their servers, so they are only unpacked.
unpack_packages() (
    (($#)) || return 0
    mkdir -p "$tools/debian" && cd "$tools/debian" && apt_get download "$@" || return
    for package in *.deb; do dpkg -x "$package" . && rm "$package" || return; done
)

# Debian has no grpcurl. conda-forge's build saves a few minutes of compiling.
install_grpcurl() {
    command -v grpcurl >/dev/null && return
    mkdir -p "$tools/bin"
    if command -v micromamba >/dev/null && micromamba create -qy -p "$tools/grpcurl" -c conda-forge grpcurl; then
        ln -sf ../grpcurl/bin/grpcurl "$tools/bin"
    else
        GOBIN=$tools/bin go install github.com/fullstorydev/grpcurl/cmd/grpcurl@v1.9.3
    fi
}

# install_conda NAME "PROGRAM…" PACKAGE…: takes programs that Debian lacks from conda-forge.
install_conda() {
    local programs
    read -ra programs <<<"$2"
    hash "${programs[@]}" 2>/dev/null && return
    command -v micromamba >/dev/null || { say "Install micromamba, or these programs: $2" && return 1; }
    mkdir -p "$tools/bin"
    micromamba create -qy -p "$tools/$1" -c conda-forge "${@:3}" &&
        ln -sf "${programs[@]/#/../$1/bin/}" "$tools/bin"
}

# Every run needs these.
install_common() {
    local code=0
    # `scripts/zookeeper` also needs the package lists. Old lists may still do, so this can't fail.
    ((EUID != 0)) || apt_get update || say "apt-get update failed"
    install_packages $(missing ip:iproute2 iptables-restore:iptables nginx:nginx haproxy:haproxy \
        curl:curl ps:procps openssl:openssl flock:util-linux shellcheck:shellcheck systemd-analyze:systemd) \
        $(missing_packages php-cli) || code=1
    install_packages $(missing mkfs.ext4:e2fsprogs mkfs.xfs:xfsprogs mkfs.btrfs:btrfs-progs \
        strace:strace less:less jq:jq) || code=1
    # For the benchmark's etcd client.
    install_packages $(missing_packages protobuf-compiler libprotobuf-dev) || code=1
    unpack_packages $(missing promtool:prometheus etcd:etcd-server etcdctl:etcd-client) || code=1
    install_grpcurl || code=1
    # Helm is pinned, because its output is compared with the manifest.
    install_conda linters "helm actionlint" kubernetes-helm=4.2.0 actionlint=1.7.12 || code=1
    return "$code"
}

install_browser() { install_packages $(missing chromium:chromium); }

# redis-tools has the server's program, but starts no service.
install_redis() {
    install_packages $(missing redis-cli:redis-tools) \
        $(missing_packages php-redis php-symfony-lock php-illuminate-cache php-illuminate-redis)
}

install_measuring() { install_packages $(missing valgrind:valgrind); }

# The programs of tests/compat/containers/rig stay off PATH, and none is installed as a service.
# A machine that can't run the rig may still name its own engines, so it needs only the clients.
install_containers() {
    install_packaging || return
    [[ $(uname -m) == x86_64 && -d /sys/fs/cgroup/memory ]] || return 0
    [[ -x $tools/rig/statefulsets ]] || tests/compat/containers/rig/statefulsets/build "$tools/rig/statefulsets" ||
        return
    [[ ! -x $tools/rig/conda/bin/kubelet ]] || return 0
    tools=$tools/rig unpack_packages docker.io containerd runc tini catatonit conntrack \
        containernetworking-plugins libnetfilter-conntrack3 libdevmapper1.02.1 &&
        micromamba create -qy -p "$tools/rig/conda" -c conda-forge kubernetes-{server,node,client}=1.34.3 \
            kubernetes-helm=4.2.0 docker-compose=5.5.1 coredns etcd
}

install_packaging() {
    install_packages $(missing buildah:buildah mmdebstrap:mmdebstrap) &&
        install_conda api-server "kubectl kube-apiserver" kubernetes-server=1.34.3 kubernetes-client=1.34.3
}

# Unpacks Debian's newest Rust, with its library for Arm, into target/tools/arm. It has package lists
# of its own, so the machine gets no second architecture.
unpack_rust_for_arm() (
    local own library llvm package
    mkdir -p "$tools"/arm/{lists/partial,cache,root} && cd "$tools/arm" || return
    own=(-o "Dir::State::Lists=$PWD/lists" -o "Dir::Cache=$PWD/cache" -o APT::Architectures::=amd64
        -o APT::Architectures::=arm64)
    apt_get "${own[@]}" update &&
        library=$(apt-cache "${own[@]}" depends libstd-rust-web-dev | grep -o 'libstd-rust-web-[0-9.]\+' | sed -n 1p) &&
        llvm=$(apt-cache "${own[@]}" depends "$library" | grep -o 'libllvm[0-9]\+' | sed -n 1p) &&
        apt_get "${own[@]}" download rustc-web "$llvm" {libstd-rust-web-dev,"$library"}:{amd64,arm64} || return
    for package in *.deb; do dpkg -x "$package" root && rm "$package" || return; done
    cat >rustc <<END && chmod +x rustc
#!/bin/sh
LD_LIBRARY_PATH=$PWD/root/usr/lib/x86_64-linux-gnu exec $PWD/root/usr/bin/rustc --sysroot $PWD/root/usr "\$@"
END
)

# For tests/compat/arm/run, which takes the pinned Rust if that has the library for Arm.
install_arm() {
    [[ $(uname -m) == x86_64 ]] || return 0
    install_packages $(missing qemu-aarch64:qemu-user aarch64-linux-gnu-gcc:gcc-aarch64-linux-gnu \
        buildah:buildah mmdebstrap:mmdebstrap) $(missing_packages libc6-dev-arm64-cross) || return
    [[ -x $tools/arm/rustc || -d $(rustc --print target-libdir --target aarch64-unknown-linux-gnu) ]] ||
        unpack_rust_for_arm
}
