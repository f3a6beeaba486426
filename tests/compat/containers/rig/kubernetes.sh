# The rig's Kubernetes. `rig` sources this file, and sets its variables.
# shellcheck shell=bash disable=SC2154

runtime=/run/cri/containerd.sock
pod_range=10.244.0.0/24
dns_service=10.96.0.10
# A deleted claim's volume isn't used again, and all trials need about eighty for each controller.
volumes=250

start_kubernetes() {
    cd "$state" || return
    start_api_server
    start_runtime
    await "the API server" kubectl get --raw /readyz
    start_controllers
    start_node
    start_name_caches
    offer_volumes | kubectl create -f - >/dev/null
    await "the node" kubectl wait --for=condition=Ready --timeout=1s node/node
    await "the controllers" kubectl get serviceaccount default
}

load_image() { ctr --address $runtime --namespace k8s.io images import "$1" >/dev/null; }

start_api_server() {
    local token
    token=$(openssl rand -hex 16)
    echo "$token,admin,1,system:masters" >tokens
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext "subjectAltName=IP:$node" \
        -keyout api.key -out api.crt 2>/dev/null
    {
        kubectl config set-cluster rig --server "https://$node:6443" --certificate-authority api.crt
        kubectl config set-credentials rig --token "$token"
        kubectl config set-context rig --cluster rig --user rig
        kubectl config use-context rig
    } >/dev/null
    daemon etcd --data-dir /run/etcd --unsafe-no-fsync --log-level error
    daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 \
        --bind-address "$node" --advertise-address "$node" \
        --tls-cert-file api.crt --tls-private-key-file api.key \
        --token-auth-file tokens --authorization-mode RBAC \
        --service-cluster-ip-range 10.96.0.0/16 --service-account-issuer https://rig \
        --service-account-key-file api.key --service-account-signing-key-file api.key \
        --kubelet-preferred-address-types InternalIP --enable-priority-and-fairness=false
}

start_runtime() {
    mkdir -p /run/cri cni
    cat >cni/10-rig.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
   "ipam": {"type": "host-local", "subnet": "$pod_range"}}]}
END
    cat >containerd.toml <<END
version = 2
root = "/var/lib/cri"
state = "/run/cri/state"
grpc.address = "$runtime"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni = {bin_dir = "$debian/lib/cni", conf_dir = "$state/cni"}
END
    daemon containerd --config containerd.toml
    await containerd ctr --address $runtime version
    pause_image >pause.tar
    load_image pause.tar
}

# Prints an image that only waits. There is no registry for Kubernetes' own `pause`.
pause_image() (
    mkdir -p pause && cd pause || exit
    cp "$debian/bin/catatonit" pause
    tar -cf layer.tar pause
    cat >config.json <<END
{"architecture": "amd64", "os": "linux", "config": {"Entrypoint": ["/pause", "-P"], "User": "65535"},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <layer.tar | cut -c1-64)"]}}
END
    echo '[{"Config": "config.json", "RepoTags": ["localhost/pause:1"], "Layers": ["layer.tar"]}]' \
        >manifest.json
    tar -c manifest.json config.json layer.tar
)

start_alone() { daemon "$@" --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0; }

start_controllers() {
    use_controller own
    start_alone kube-scheduler
}

# use_controller own|newest: everything but the StatefulSet controller keeps the rig's version.
use_controller() {
    local pid others='*'
    [[ $1 == own || $1 == newest ]] || fail "the controller is called own or newest"
    cd "$state" || return
    touch controllers
    while read -r pid; do
        kill -KILL "$pid"
        await "the end of the former controller" test ! -e "/proc/$pid"
    done <controllers
    : >controllers
    if [[ $1 == newest ]]; then
        daemon "$RIG_TOOLS/statefulsets"
        echo $! >>controllers
        others+=,-statefulset-controller
    fi
    start_alone kube-controller-manager --controllers "$others" --root-ca-file api.crt \
        --service-account-private-key-file api.key --node-monitor-grace-period 10m \
        --pvclaimbinder-sync-period 3s
    echo $! >>controllers
}

start_node() {
    # Root may lack CAP_SYS_RESOURCE, so these ask for no lower OOM score, and no more open files.
    cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $node
containerRuntimeEndpoint: unix://$runtime
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$dns_service]
clusterDomain: cluster.local
resolvConf: ""
cgroupDriver: cgroupfs
protectKernelDefaults: true
failSwapOn: false
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
END
    daemon kubelet --kubeconfig "$KUBECONFIG" --config kubelet.yaml --node-ip "$node" \
        --housekeeping-interval 60s
    # The zeros leave the machine's connection tracking as it is.
    daemon kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode iptables --cluster-cidr $pod_range \
        --oom-score-adj 0 --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 \
        --conntrack-tcp-timeout-close-wait 0
}

# Each pod keeps to one of two caches of 30 s, as with a cache on every node. So a pod's name lags
# behind its address, and differently for each caller.
start_name_caches() {
    local caches=(10.99.0.2 10.99.0.3) address
    # This server stands for the world outside, and knows no name.
    printf '%s\n' '.:5353 {' 'bind 127.0.0.1' 'template ANY ANY {' 'rcode NXDOMAIN' '}' '}' >outside.conf
    daemon coredns -conf outside.conf
    for address in "${caches[@]}"; do
        ip address add "$address/24" dev node
        cat >"$address.conf" <<END
.:53 {
    bind $address
    kubernetes cluster.local in-addr.arpa {
        kubeconfig $KUBECONFIG rig
        ttl 30
    }
    forward . 127.0.0.1:5353
    cache 30
}
END
        daemon coredns -conf "$address.conf"
    done
    kubectl create --namespace kube-system -f - >/dev/null <<END
apiVersion: v1
kind: Service
metadata: {name: dns}
spec: {clusterIP: $dns_service, sessionAffinity: ClientIP, ports: [{port: 53, protocol: UDP}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: dns, labels: {kubernetes.io/service-name: dns}}
addressType: IPv4
ports: [{name: "", port: 53, protocol: UDP}]
endpoints: [{addresses: [${caches[0]}]}, {addresses: [${caches[1]}]}]
END
}

# The volumes are empty directories that belong to root, like new disks. Their size isn't enforced.
offer_volumes() {
    local number
    cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
    for number in $(seq $volumes); do
        mkdir -p "/var/lib/volumes/$number/lost+found"
        cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$number}
spec:
  storageClassName: local
  capacity: {storage: 8Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /var/lib/volumes/$number}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]
END
    done
}
