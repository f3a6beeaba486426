# The client that holds a lock and writes during a runbook, and the checks after it.
#
# No clock decides what an outage is. Whenever a member has stopped, the runbook pauses until a
# write commits, and none ever does without a majority.
# shellcheck shell=bash disable=SC2154,SC2029  # The manual sets `hosts`, and `ssh` is a stand-in.

setup=$HOME/ringfence-setup

# The file keeps a failure from a subshell, or from the left of `&&`.
fail() {
    echo "failed: $*" | tee -a "$MACHINES/failures" >&2
    exit 1
}

# prints PATTERN COMMAND...
prints() { [[ $("${@:2}" 2>&1 || true) =~ $1 ]]; }

eventually() {
    local deadline=$((SECONDS + ${patience:-120}))
    until "$@"; do
        ((SECONDS < deadline)) || fail "waited in vain for: $*"
        sleep 0.5
    done
}

metrics() { curl -fsS "http://$1:7631/metrics"; }

as_client() {
    command ringfence --endpoints "$client_endpoints" --cacert "$setup/ca.pem" \
        --credentials "$setup/client.token" --timeout 60s "$@"
}

# Any change of leader can leave a write's outcome unknown (exit code 76). The command line leaves
# the repeat to its caller, as docs/retries.md says. Every other error is final.
write_under_lock() {
    local deadline=$((SECONDS + 50))
    until as_client kv put "$1" value --holds "app/witness=$client_token" >/dev/null; do
        (($? == 76 && SECONDS < deadline)) || return 1
    done
}

keep_writing() {
    local count=0
    until [[ -e done-writing ]]; do
        count=$((count + 1))
        if write_under_lock "app/written/$count"; then
            echo "app/written/$count" >>acknowledged
        elif [[ $outage == forbidden ]]; then
            fail "a client's write failed"
        fi
        sleep 0.5
    done
}

# start_witness announced|forbidden: whether the runbook may cause an outage.
start_witness() {
    outage=$1
    # The client has its own user, because a runbook changes the password of web.
    ringfence user add client --role app --password-file web.password
    ringfence login client --password-file web.password --out client.token
    client_endpoints=$RINGFENCE_ENDPOINTS
    # Across an outage, the TTL must outlast a slow machine. A restore then waits for as long.
    local ttl=60s
    if [[ $outage == announced ]]; then ttl=150s; fi
    as_client lock run app/witness --ttl $ttl -- \
        sh -c 'printenv RINGFENCE_TOKEN >witness.token; exec sleep 600' &
    holder=$!
    eventually test -s witness.token
    client_token=$(<witness.token)
    keep_writing &
    writer=$!
    eventually test -s acknowledged
}

# A started member counts as missing until the runbook has seen that it is ready.
after_start() { touch run/starting; }
curl() {
    command curl "$@" || return
    if [[ ${!#} =~ ([0-9.]+):7631.readyz ]]; then
        rm -f "$MACHINES/${BASH_REMATCH[1]}/run/starting"
    fi
}

after_stop() {
    rm -f run/starting
    if [[ $outage == announced ]]; then return 0; fi
    if compgen -G "$MACHINES/*/run/starting"; then
        fail "the runbook stops a member before the previous one is ready"
    fi
    write_under_lock app/probe || fail "the runbook causes an outage that it doesn't announce"
}

has_all_voters() {
    [[ $(ringfence cluster members --json | grep -o '"voter": *true' | wc -l) == "${#hosts[@]}" ]]
}

has_no_alarm() { metrics "$1" >figures && ! grep '^ringfence_alarm.* 1$' figures; }

grants_locks() {
    # `hosts` is indexed by the members' ids, which have gaps.
    local members=("${hosts[@]}")
    metrics "${members[0]}" >figures && grep -q '^ringfence_alarm{kind="restored"} 0$' figures
}

check_client() {
    touch done-writing
    if [[ $outage == forbidden ]]; then wait "$writer"; fi
    kill -0 "$holder" || fail "the client lost its lock"
    client_endpoints=$RINGFENCE_ENDPOINTS
    patience=300 eventually grants_locks
    write_under_lock app/probe
    # A scenario that restores lists the writes before its backup.
    [[ -e must-survive ]] || cp acknowledged must-survive
    as_client kv list app/written/ --keys-only >survived
    if grep -vxFf survived must-survive; then fail "these acknowledged writes are lost"; fi
}

check_cluster() {
    wait_until_ready "${hosts[@]}"
    eventually has_all_voters
    check_client
    for host in "${hosts[@]}"; do
        ssh "root@$host" /etc/cron.hourly/ringfence-backup
        grep -F "$host:7631" prometheus.yml
        eventually has_no_alarm "$host"
    done
    [[ $(grep -o :7631 prometheus.yml | wc -l) == "${#hosts[@]}" ]] || fail "a target is outdated"
    prints 'log ?in' env HOME="$TMPDIR" ringfence kv put app/key value || fail "roles are off"
    [[ ! -e $MACHINES/failures ]]
    echo "the cluster is whole"
}
