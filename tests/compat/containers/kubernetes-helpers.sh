# The functions of kubernetes.sh's trials. engines.py sets the variables in capitals, and gives each
# trial a kubeconfig with a namespace of its own.
# shellcheck shell=bash disable=SC2154

# The beginning of the objects' names.
name=ringfence
# The id of the name `kubernetes`, which was the default up to version 0.6.0.
# shellcheck disable=SC2034
former_id=e79cc51010ceb2dd

cat >small.yaml <<END
oneMemberPerNode: false
resources: {requests: {cpu: 50m, memory: 128Mi}}
settings: {heartbeat_ms: 300, election_timeout_ms_min: 1500, election_timeout_ms_max: 2000}
END
# All members share one busy machine, so their timeouts are longer, unless a trial calls this.
use_default_timeouts() {
    sed -i /^settings/d small.yaml
    ttl=10s
}

# A trial adds its own values to small.yaml before it installs.
helm() {
    [[ $1 != install ]] || set -- install --values small.yaml "${@:2}"
    command helm "$@"
}

clean_up() { kubectl delete namespace "$NAMESPACE" --wait=false; }

describe() {
    kubectl get pods,jobs,pvc --output wide
    kubectl get events --field-selector type=Warning --sort-by lastTimestamp | tail -n 10
    kubectl logs --selector "app=$name" --container ringfenced --prefix --tail 12 | cut -c1-330
    describe_witness
}

# ringfence_in POD WORD…: runs the command line with the member's own rights.
ringfence_in() {
    kubectl exec "$1" -c ringfenced -- \
        ringfence --timeout 1m --credentials /var/lib/ringfence/data/.machine-token "${@:2}"
}

# status FIELD [POD]
status() {
    ringfence_in "${2-$name-0}" --json cluster status | grep -oP "\"$1\":\"?\K\w+" | sed -n 1p
}

has_voters() { [[ $(ringfence_in "$name-0" --json cluster members | grep -c '"voter":true') == "$1" ]]; }

# await_members [COUNT]: until the roll has ended, and all members vote.
await_members() {
    kubectl rollout status statefulset "$name"
    eventually has_voters "${1-3}"
}

is_ready() { kubectl wait --for=condition=Ready --timeout=0s "pod/$1" >/dev/null 2>&1; }
uid() { kubectl get "$1" --output 'jsonpath={.metadata.uid}'; }
is_replaced() { [[ $(uid "pod/$1" 2>/dev/null) != "$2" ]] && is_ready "$1"; }
volumes() { kubectl get pvc --selector "app=$name" --output 'jsonpath={.items[*].spec.volumeName}'; }
objects() { kubectl get statefulsets,services,cronjobs,pdb,networkpolicies,pvc --output name; }

# Notes how many members' pods are ready and not being deleted, until the trial ends.
count_ready_pods() {
    local each='{.status.conditions[?(@.type=="Ready")].status}{.metadata.deletionTimestamp}{"\n"}'
    while sleep 2 && pods=$(kubectl get pods --selector "app=$name" --output "jsonpath={range .items[*]}$each{end}"); do
        grep -cx True <<<"$pods" || true
    done >ready-pods &
}
fewest_ready_pods() { sort -n ready-pods | sed -n 1p; }

# damage_and_replace POD: changes a byte of a write in its log, which the member reads again only at
# its next start. Leaves the old pod's id in `before`.
damage_and_replace() {
    local log=/var/lib/ringfence/data/log/db inside=(kubectl exec "$1" -c ringfenced --) key offsets offset
    await_write
    key=$(acknowledged | tail -n 1)
    await_write
    offsets=$("${inside[@]}" cat $log | grep -aboF "$key" | cut -d: -f1)
    for offset in $offsets; do
        "${inside[@]}" dd if=/dev/zero of=$log bs=1 count=1 "seek=$offset" conv=notrunc status=none
    done
    # shellcheck disable=SC2034
    before=$(uid "pod/$1")
    kubectl delete pod "$1" --wait=false
}

evict() {
    kubectl create --raw "/api/v1/namespaces/$NAMESPACE/pods/$1/eviction" -f - \
        <<<"{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}"
}

use_backups() {
    kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
END
    # No backup comes by itself.
    echo 'backup: {claim: backups, schedule: "0 0 29 2 *"}' >>small.yaml
}

# back_up CLUSTER: runs the CronJob once. The file must lie in that cluster's directory.
back_up() {
    local job=backup-$RANDOM
    kubectl create job "$job" --from "cronjob/$name-backup"
    kubectl wait --for=condition=Complete --timeout=10m "job/$job"
    kubectl logs "job/$job" | grep -F "/backups/$1/"
}

use_tls() {
    echo 'tls: {clientSecret: ringfence-tls}' >>small.yaml
    authority='- {name: RINGFENCE_CACERT, value: /tls/ca.crt}'
}

use_roles() { echo 'roles: {adminSecret: ringfence-admin}' >>small.yaml; }

roles_are_on() { prints 'may not' kubectl exec "$name-0" -c ringfenced -- ringfence kv put any value; }

# The witness logs in as this user.
add_user() {
    password=$(openssl rand -hex 16)
    ringfence_in "$name-0" role put app --read 'app/*' --write 'app/*' --lock 'app/*'
    kubectl exec -i "$name-0" -c ringfenced -- ringfence --credentials /var/lib/ringfence/data/.machine-token \
        user add app --role app --password-file - <<<"$password"
}

has_users() { [[ $(ringfence_in "$name-0" --json user list) ]]; }

# A new cluster must refuse a stranger, whether or not the trial has asked for roles.
start_witness() {
    if ! has_users; then
        refuses 'trusted_network|may not' kubectl exec "$name-0" -c ringfenced -- ringfence kv put any value
        openssl rand -hex 16 | kubectl exec -i "$name-0" -c ringfenced -- env HOME=/tmp/admin \
            ringfence --credentials /var/lib/ringfence/data/.machine-token access on --admin admin --password-file -
        roles_are_on
        add_user
    fi
    kubectl create configmap witness --from-file "$SUITE/witness.sh"
    kubectl create -f - <<END
apiVersion: v1
kind: Pod
metadata: {name: witness}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  enableServiceLinks: false
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: witness
      image: $IMAGE
      command: [bash, /script/witness.sh]
      env:
        - {name: RINGFENCE_ENDPOINTS, value: "$name:7601"}
        ${authority-}
        - {name: PASSWORD, value: "${password-}"}
        - {name: TTL, value: $ttl}
      resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 256Mi}}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: script, mountPath: /script}, {name: tls, mountPath: /tls}]
  volumes:
    - {name: script, configMap: {name: witness}}
    - {name: tls, secret: {secretName: ringfence-tls, optional: true}}
END
    eventually witness_log &>/dev/null
    await_write
}

witness_log() { kubectl logs witness; }
stop_witness() { kubectl exec witness -- touch /tmp/stop; }

# fit_manifest IMAGE: sets the images of the manifest on stdin, and makes the changes of small.yaml.
fit_manifest() {
    sed -E -e "s|image: \"ringfence\"|image: $1|" -e 's/cpu: 250m/cpu: 50m/; s/memory: 2Gi/memory: 512Mi/' \
        -e '/^      affinity:/,/matchLabels/d' -e '/RINGFENCE_LOG_FORMAT/ {p
            s/_LOG_FORMAT.*/_HEARTBEAT_MS, value: "300"}/p
            s/_HEARTBEAT_MS.*/_ELECTION_TIMEOUT_MS_MIN, value: "1500"}/p
            s/_MIN.*/_MAX, value: "2000"}/
        }'
}

kubectl create namespace "$NAMESPACE"
kubectl label namespace "$NAMESPACE" pod-security.kubernetes.io/enforce=restricted
eventually kubectl get serviceaccount default
