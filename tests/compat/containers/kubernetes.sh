# Each function is a trial on Kubernetes, which `check_witness` of checks.sh ends. testbed/manual.py
# explains the lines `follow`, `quote` and `append_yaml`, which it replaces with the commands of
# docs/kubernetes.md. The longest trials come first, because several run at once.
# shellcheck shell=bash disable=SC2034,SC2154

ten-rolls() {
    use_default_timeouts
    follow kubernetes
    start_witness
    for roll in {1..10}; do
        step "roll $roll; member $(status leader) leads"
        before=$(uid pod/ringfence-0)
        upgrade --set "podAnnotations.roll=$roll" --wait >/dev/null
        is_replaced ringfence-0 "$before" || fail "Helm returned before the end of the roll"
        await_write
    done
}

upgrade-from-last-release() {
    follow kubernetes 2
    follow tls
    follow roles
    use_tls
    use_roles
    use_backups
    helm install ringfence "$LAST_CHART" --set "image=$LAST_IMAGE" --wait
    add_user
    start_witness
    before="$(status cluster_id) $(volumes) $(objects)"
    refuses "settings.trusted_network=peers" upgrade
    upgrade --set settings.trusted_network=peers --wait
    cluster=$(kubectl get service ringfence -o 'jsonpath={.metadata.annotations.ringfence/cluster}')

    follow upgrading 1
    same "the images" "$(kubectl get pods -l app=ringfence -o 'jsonpath={..containers[*].image}')" \
        "$IMAGE $IMAGE $IMAGE"
    same "the cluster and its objects" "$(status cluster_id) $(volumes) $(objects)" "$before"
    roles_are_on
    back_up "$cluster"
    refuses "only a restore renames" upgrade --set cluster=another
    refuses "Set fullnameOverride=ringfence" upgrade --set fullnameOverride=another
    quote upgrading "cluster members"
    follow upgrading 2
}

resize() {
    follow kubernetes
    start_witness
    follow resizing 1
    await_members 5

    step "a shrink must not go on while members 4 and 5 vote"
    before=$(volumes)
    refuses "ringfence cluster remove" upgrade --set members=3
    refuses "Member 4 is still in the cluster" upgrade --set members=3,shrink=true
    (
        # The reader's shell goes on after a failure.
        set +e
        trap - ERR
        admin() { [[ $* != *remove* ]] && ringfence_in ringfence-0 "$@"; }
        follow resizing 2
    ) &
    if wait $!; then fail "the recipe went on after a failed removal"; fi
    same "the pods" "$(kubectl get statefulset ringfence -o 'jsonpath={.spec.replicas}')" 5
    same "the volumes" "$(volumes)" "$before"
    same "the deleted claims" "$(kubectl get pvc -o 'jsonpath={..deletionTimestamp}')" ""

    follow resizing 2
    await_members 3
}

restore-and-reinstall() {
    follow tls
    follow roles
    use_tls
    use_roles
    use_backups
    follow kubernetes
    add_user
    use_long_ttl
    start_witness
    remember_writes
    back_up "ringfence.$NAMESPACE"
    old_id=$(status cluster_id)

    follow restoring 1
    outage_begins
    follow restoring 2 3
    outage_ends
    follow restoring 4
    has_voters 3
    [[ $(status cluster_id) != "$old_id" ]] || fail "the restored cluster has the old name"
    await_write
    before="$(status cluster_id) $(volumes)"
    outage_begins
    follow reinstalling
    outage_ends
    same "the cluster and its volumes" "$(status cluster_id) $(volumes)" "$before"
    roles_are_on
}

# Applying a manifest is also what Argo CD does: nothing looks the installed name up.
manifest-of-last-release() {
    command helm template ringfence "$LAST_CHART" --set image=ringfence,cluster=kubernetes |
        fit_manifest "$LAST_IMAGE" | kubectl apply -f -
    await_members
    start_witness
    fit_manifest "$IMAGE" <cluster/kubernetes/ringfence.yaml >fitted.yaml
    mv fitted.yaml cluster/kubernetes/ringfence.yaml
    follow without-helm 1
    quote without-helm "kubectl apply"
    await_members
    same "the cluster" "$(status cluster_id)" "$former_id"

    step "a member loses its volume"
    before=$(uid pod/ringfence-1)
    follow backups
    eventually is_replaced ringfence-1 "$before"
    same "the cluster of the empty member" "$(status cluster_id ringfence-1)" "$former_id"
    helm() { command helm "$@" --values small.yaml --set tls.peerSecret=,settings.trusted_network=peers; }
    follow without-helm 2
    await_members
    same "the cluster" "$(status cluster_id)" "$former_id"
}

manifest() {
    follow kubernetes 2
    follow tls
    fit_manifest "$IMAGE" <cluster/kubernetes/ringfence.yaml >fitted.yaml
    mv fitted.yaml cluster/kubernetes/ringfence.yaml
    quote without-helm "kubectl apply"
    await_members
    kubectl logs ringfence-0 -c ringfenced | grep -F "\"ringfence.$NAMESPACE\""
    use_long_ttl
    start_witness
    quote without-helm "kubectl scale"
    for id in 4 5; do
        host=ringfence-$((id - 1)).ringfence-members
        admin cluster add $id --client "$host.$NAMESPACE.svc:7601" --peer "$host:7611"
        eventually admin cluster promote $id
    done
    await_members 5

    step "restore"
    remember_writes
    admin backup /tmp/today.backup
    kubectl exec ringfence-0 -- cat /tmp/today.backup >today.backup
    upgrade() {
        [[ $1 != --dry-run=* ]] || return 0
        sed -i -E "/name: RESTORE,/s/true|false/$([[ $2 == *restore=true ]] && echo true || echo false)/
            /name: RINGFENCE_CLUSTER,/s/value: .*/value: restored}/" cluster/kubernetes/ringfence.yaml
        kubectl apply -f cluster/kubernetes/ringfence.yaml
    }
    outage_begins
    follow restoring 2 3
    outage_ends
    follow restoring 4
    await_members
    before=$(status cluster_id)
    follow without-helm 2
    same "the cluster" "$(status cluster_id)" "$before"
}

# The changes come as soon as Helm and kubectl call the pods ready.
early-upgrade() {
    follow kubernetes
    count_ready_pods
    start_witness
    before=$(uid pod/ringfence-0)
    upgrade --set podAnnotations.roll=1 --wait
    is_replaced ringfence-0 "$before" || fail "Helm returned before the end of the roll"
    quote files-for-settings "rollout restart"
    await_members
    same "the fewest ready pods" "$(fewest_ready_pods)" 2
}

rollback() {
    follow kubernetes
    start_witness
    follow resizing 1
    await_members 5
    refuses "Member 4 is still in the cluster" helm rollback ringfence 1
    same "the pods" "$(kubectl get statefulset ringfence -o 'jsonpath={.spec.replicas}')" 5
    quote rolling-back "no-hooks"
    upgrade

    admin cluster remove 5
    admin cluster remove 4
    follow rolling-back
    await_members 3
}

# The last pod crashes on a wrong setting, and a rollback is the repair.
failed-upgrades() {
    follow kubernetes
    start_witness
    before=$(uid pod/ringfence-2)
    refuses "pull-and-run-the-new-image" upgrade --wait \
        --set image=localhost/ringfence:wrong,imagePullPolicy=Never,imageCheckSeconds=20
    same "the last pod" "$(uid pod/ringfence-2)" "$before"
    {
        quote upgrading "get events"
    } | grep -F localhost/ringfence:wrong

    upgrade --set settings.threads=many
    eventually prints 'threads is "many"' kubectl describe pod ringfence-2
    follow rolling-back
    await_members
}

apply-again() {
    follow roles
    use_roles
    refuses tls.peerSecret command helm template ringfence "$CHART"
    follow tls
    render() { command helm template ringfence "$1" --values small.yaml --set "image=$2,tls.peerSecret=ringfence-tls"; }
    render "$CHART" "$LAST_IMAGE" | kubectl apply -f -
    await_members
    eventually roles_are_on
    add_user
    start_witness
    for _ in 1 2; do render "$CHART" "$IMAGE" | kubectl apply -f -; done
    kubectl wait --for=condition=Complete --timeout=10m jobs --all
    await_members
    same "the images" "$(kubectl get pods -l app=ringfence -o 'jsonpath={..containers[*].image}')" \
        "$IMAGE $IMAGE $IMAGE"
}

damaged-volume() {
    follow kubernetes
    start_witness
    old_volumes=$(volumes)
    damage_and_replace ringfence-1
    eventually is_replaced ringfence-1 "$before"
    same "the volumes" "$(volumes)" "$old_volumes"
    {
        quote damaged-volumes "finding.txt"
    } | grep -F log/db

    step "a second repair within a day is refused"
    damage_and_replace ringfence-1
    # The old pod may still show an exit from the first repair.
    eventually prints 'within a day.*Damaged volumes' kubectl describe pod ringfence-1
    {
        quote damaged-volumes "describe pod"
    } | grep -F "within a day"
    before=$(uid pod/ringfence-1)
    follow backups
    eventually is_replaced ringfence-1 "$before"
    await_members
}

lost-pods() {
    follow kubernetes
    start_witness
    leader=ringfence-$(($(status leader) - 1))
    step "delete $leader, which leads"
    before=$(uid "pod/$leader")
    kubectl delete pod "$leader" --wait=false
    refuses "Only 2 of 3 members are ready" upgrade --set podAnnotations.roll=1
    eventually is_replaced "$leader" "$before"

    step "evict a pod"
    before=$(uid pod/ringfence-2)
    eventually evict ringfence-2
    refuses "disruption budget" evict ringfence-0
    eventually is_replaced ringfence-2 "$before"

    step "delete a volume"
    before=$(uid pod/ringfence-1)
    old_volumes=$(volumes)
    follow backups
    eventually is_replaced ringfence-1 "$before"
    [[ $(volumes) != "$old_volumes" ]] || fail "the member has its old volume"
    await_members
}

# Helm finds nothing to look up, and an empty member starts before any other serves.
volumes-of-last-release() {
    follow kubernetes 2
    follow roles
    use_roles
    use_backups
    helm install ringfence "$LAST_CHART" --set "image=$LAST_IMAGE,cluster=kubernetes" --wait
    add_user
    use_long_ttl
    start_witness
    outage_begins
    helm uninstall ringfence --cascade foreground --wait
    kubectl delete pvc data-ringfence-2
    follow kubernetes 1
    outage_ends
    await_members
    same "the cluster" "$(status cluster_id ringfence-2)" "$former_id"
    kubectl get pods
    back_up kubernetes
}

secrets() {
    follow kubernetes
    use_long_ttl
    start_witness
    follow tls
    before=$(uid pod/ringfence-0)
    upgrade --set tls.peerSecret=ringfence-tls
    outage_begins
    quote tls "delete pods"
    eventually is_replaced ringfence-0 "$before"
    await_members
    outage_ends

    echo 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a="b"; };' >jaas.conf
    openssl genpkey -algorithm ed25519 | openssl pkey -pubout -out issuer.pem
    follow files-for-settings
    append_yaml files-for-settings 1 logins.yaml
    upgrade --values logins.yaml --wait
    quote files-for-settings "rollout restart"
    quote upgrading "rollout status"
    await_members
}

failed-first-install() {
    follow kubernetes 2
    follow roles
    use_roles
    # The job for roles can't start either, so Helm gives up.
    refuses "post-install" helm install ringfence "$CHART" --timeout 20s \
        --set image=localhost/ringfence:wrong,imagePullPolicy=Never
    eventually prints '^3$' kubectl get statefulset ringfence -o 'jsonpath={.status.replicas}'
    refuses 'forceRevision=([0-9]+).*(kubectl .*)' upgrade --set "image=$IMAGE"
    revision=${BASH_REMATCH[1]}
    advice=${BASH_REMATCH[2]}
    upgrade --set "image=$IMAGE,forceRevision=$revision" | grep -F "$advice"
    same "the advice" "$advice" "kubectl --namespace $NAMESPACE delete pods -l app=ringfence --wait=false"
    quote upgrading "delete pods"
    await_members
    eventually roles_are_on
    add_user
    start_witness
    upgrade --wait
}

quota() {
    kubectl create quota limits --hard limits.memory=8Gi,requests.cpu=1,requests.memory=2Gi
    follow roles
    use_roles
    use_backups
    follow kubernetes
    roles_are_on
    add_user
    start_witness
    back_up "ringfence.$NAMESPACE"
}

dependency() {
    command helm create shop
    cp "$CHART" shop/charts
    append_yaml as-a-dependency 1 shop/Chart.yaml
    append_yaml as-a-dependency 2 shop/values.yaml
    { echo ringfence: && sed 's/^/  /' small.yaml; } >nested.yaml
    # There is no image for the application's own pod.
    command helm install shop ./shop --values nested.yaml --set replicaCount=0 --wait
    name=locks
    start_witness

    step "a second installation, whose default name is too long"
    second=$(printf 'x%.0s' {1..52})
    helm install "$second" "$CHART" --set "image=$IMAGE" --wait
    [[ $(status cluster_id) != "$(status cluster_id "$second-0")" ]] || fail "both have one name"
    refuses "Set fullnameOverride=locks" helm upgrade shop ./shop --reuse-values --set ringfence.fullnameOverride=
}
