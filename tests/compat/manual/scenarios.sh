# Each function stages a situation, follows its runbook, and checks the result. It begins after
# "Before you begin", and `check_cluster` of witness.sh ends it. testbed/manual.py explains the
# lines `follow`, `follow_steps` and `quote`, which it replaces with the manual's commands.
#
# A scenario may cause an outage only if one of its sections says "**Outage:**".
# shellcheck shell=bash disable=SC2016,SC2029,SC2034,SC2154  # The manual shares these variables.

troubleshooting() {
    ringfence kv put app/colour blue
    follow backups
    ringfence kv delete app/colour
    {
        quote troubleshooting "kv history" KEY=app/colour
    } >old-values
    grep blue old-values
    {
        follow reading-a-backup
    } >old-values
    grep blue old-values

    as_client lock run app/hung -- sh -c 'printenv RINGFENCE_TOKEN >hung; exec sleep 600' &
    eventually test -s hung
    quote troubleshooting "lock show" NAME=app/hung
    quote troubleshooting "lock release" NAME=app/hung 'N=$(<hung)'
    as_client lock run app/hung --wait 0s -- true
}

did-a-job-run() {
    ringfence once nightly/2026-03-01 -- sh -c 'exit 17' || true
    ringfence once nightly/2026-03-01 -- true
    {
        follow did-a-job-run
    } >attempts
    [[ $(grep -c 'nightly/2026-03-01 .* failed after .*: exit code 17$' attempts) == 2 ]]
    [[ $(grep -c 'nightly/2026-03-01 .* succeeded after' attempts) == 1 ]]
}

monitoring-a-teams-jobs() {
    {
        follow monitoring-a-teams-jobs
    } >names
    grep -E '^app/nightly +1day 2h$' names
    quote monitoring-a-teams-jobs remove
    [[ $(ringfence monitor list app/ --json) == '{"name":"app/*","overdue_after_ms":null}' ]]
}

who-changed-a-key() {
    as_client kv put app/rate 40
    ringfence kv delete app/rate
    {
        follow who-changed-a-key
    } >authors
    grep -E '  [a-z]+ from 127\.[0-9.]+ +\(deleted\)$' authors
    grep -E '  [a-z]+ from 127\.[0-9.]+ +40$' authors
    grep -E '  app/rate +1 .* 40$' authors
}

setting-keys-back() {
    ringfence kv put app/config/colour blue
    before=$(ringfence --json kv put app/config/rate 40 | jq .revision)
    follow backups
    for source in record backup; do
        ringfence kv delete app/config/colour
        ringfence kv put app/config/rate 4000
        ringfence kv compact "$(ringfence --json kv put app/config/oops 1 | jq .revision)"
        if [[ $source == record ]]; then
            follow setting-keys-back 1
        else
            follow setting-keys-back 2
        fi
        [[ $(ringfence --json kv list app/config/ | jq -r .value | paste -sd,) == blue,40 ]]
    done
}

a-secret-has-leaked() {
    ringfence kv put app/password hunter2
    follow a-secret-has-leaked
    ringfence kv history app/password >changes
    grep -F '(not kept)' changes
    [[ $(<changes) != *hunter2* ]]
}

a-member-lost-its-disk() {
    lose_disk rf2.example.net
    follow a-member-lost-its-disk
    quote a-member-lost-its-disk "cluster status"
}

a-member-is-quarantined() {
    # The member gets a new disk, and then starts on its former one, which needs no operator.
    follow a-member-lost-its-disk
    former=$aside
    stop_and_empty "$host"
    ssh "root@$host" "cp -a $former/. /var/lib/ringfence && systemctl start ringfenced"
    eventually prints 'kind="repaired"} 1' metrics "$host"
    wait_until_ready "$host"

    # The steps for a quarantine work on any member.
    follow a-member-lost-its-disk
    cp -a "$MACHINES/$host/$aside" today.backup
    follow reading-a-backup
}

a-second-cluster-was-founded() {
    second=$(date +%s)000000
    follow a-second-cluster-was-founded
    (($(as_client lock run app/later -- printenv RINGFENCE_TOKEN) > second))
}

a-majority-of-disks-is-gone() {
    cp acknowledged must-survive
    # After a fresh read, the survivor has applied those writes.
    client_endpoints=rf1.example.net:7601 as_client kv list app/ --count
    lose_logins
    lose_machine rf2.example.net
    lose_disk rf3.example.net
    eventually prints 'ringfence_leader 0' metrics rf1.example.net

    follow a-majority-of-disks-is-gone 1
    ringfence backup inspect today.backup
    unset 'hosts[2]'
    touch ringfence.deb
    follow preparing-a-machine
    follow restoring 1
    follow a-majority-of-disks-is-gone 2
    follow restoring 3
    follow finishing-a-change
}

clients-ask-too-much() {
    ringfence login web --password-file web.password --out flood.token
    curl -sS --cacert ca.pem --header "Authorization: Bearer $(<flood.token)" \
        "https://rf2.example.net:7601/v1/kv/app/hot/[1-3000]" >/dev/null
    {
        follow clients-ask-too-much 1
    } >busiest
    grep -A1 ^USER busiest | grep -E '^web +127[.0-9]+ .* http GET .* app/hot/\*( (99|100)%)?$'
    {
        quote clients-ask-too-much "sort bytes"
    } | grep ^web
    follow clients-ask-too-much 2
    prints "1000 requests a second" ringfence role show app
}

quotas() {
    {
        follow quotas
    } >shown
    [[ $(grep ^quotas shown | tail -1) == "quotas   1000 watches, 200 sessions, 100000 keys, 50.0MiB" ]]
}

the-state-is-full() {
    # A full state would refuse the client's new keys, so the client only overwrites one.
    touch done-writing
    wait "$writer"
    configure rf1.example.net state_bytes_max 1048576
    restart rf1.example.net
    openssl rand -out large 300000
    eventually prints STATE_FULL ringfence --json kv put runaway/ --sequential --file large
    write_under_lock app/probe
    {
        quote the-state-is-full "cluster status"
    } >status
    grep "the limit of node 1" status
    quote the-state-is-full "kv delete" PREFIX=runaway/
    eventually ringfence kv put app/large --file large
}

checking-a-data-directory() {
    follow checking-a-data-directory
}

a-preferred-leader() {
    quote disks-and-networks transfer-leader
    follow a-preferred-leader
    eventually prints 'ringfence_leader 3' metrics rf3.example.net
    quote a-preferred-leader health
}

restarting() {
    cat "$MACHINES"/*/run/pid >processes
    quote restarting transfer-leader
    follow restarting
    if grep -xFf processes "$MACHINES"/*/run/pid; then fail "a member didn't restart"; fi
}

upgrading() {
    touch ringfence.deb
    follow backups
    follow upgrading
    {
        quote upgrading status
    } | grep cluster_level
}

changing-addresses() {
    follow changing-addresses 1
    rename_machine rf1.example.net rf6.example.net
    rename_machine rf2.example.net rf7.example.net
    rename_machine rf3.example.net rf8.example.net
    follow changing-addresses 2
    follow finishing-a-change
    {
        quote changing-addresses members
    } | grep -F rf8.example.net:7611
}

growing-and-shrinking() {
    touch ringfence.deb
    follow preparing-a-machine
    follow adding-a-member
    new_id=5 new=rf5.example.net model=rf4.example.net
    follow preparing-a-machine 2
    follow adding-a-member
    follow finishing-a-change
    eventually has_all_voters

    follow removing-a-member
    old_id=5
    follow removing-a-member 2 3
    follow finishing-a-change
    quote growing-and-shrinking members
    [[ ${!hosts[*]} == "1 3 4" ]]
}

replacing-a-member() {
    lose_machine rf2.example.net
    touch ringfence.deb
    follow_steps replacing-a-member "removing-a-member 1 2"
    [[ ${!hosts[*]} == "1 3 4" ]]
    # The cluster survives a failure again, and the edited configurations start.
    follow restarting
}

restoring() {
    cp acknowledged must-survive
    follow backups
    ringfence kv put app/late value
    follow restoring
    [[ $(ringfence kv list app/late --count) == 0 ]]
}

restoring-on-every-member() {
    cp acknowledged must-survive
    follow backups
    follow restoring 1
    follow restoring-on-every-member
    follow restoring 3
}

roles() {
    # The page begins with a cluster that has neither roles nor the user web.
    ringfence() {
        case $* in
        "user add web "* | "login web") command ringfence "$@" --password-file web.password ;;
        "access on "* | "user password "*) command ringfence "$@" --password-file alice.password ;;
        *) command ringfence "$@" ;;
        esac
    }
    ringfence access off
    ringfence user delete web
    ringfence user delete alice
    lose_logins
    follow security
    prints web ringfence whoami

    follow before-you-begin 2
    quote authentication "user password" NAME=web
    ringfence login web --password-file alice.password --out web.token
    quote zookeeper-clients "role put"
    quote zookeeper-clients sasl:kafka
    ringfence can sasl:kafka write zk/node
    quote zookeeper-clients anonymous
    ringfence can '(anonymous)' write zk/node
    quote redis-clients "role put"
    ringfence user grant web redis
    ringfence can web write redis/0/x
}

if-you-are-locked-out() {
    lose_logins
    rm alice.password
    follow if-you-are-locked-out
    ringfence user list
}

who-may-use-a-port() {
    host=rf1.example.net
    cp "$MACHINES/$host/var/lib/ringfence/.machine-token" machine.token
    {
        quote who-may-use-a-port "access on" NAME=bob 'THAT_MEMBER=$host:7601' DATA_DIR/.machine-token=machine.token
    } <alice.password
    ringfence can bob admin
    quote who-may-use-a-port "access off"
    prints "not enforced" ringfence access status
    ringfence access on
}

changing-a-password() {
    ringfence user add other --password-file alice.password
    openssl rand -base64 -out new.password 24
    quote changing-a-password --keep-old web=other
    ringfence login other --password-file alice.password --out old.token
    ringfence login other --password-file new.password --out new.token
    quote changing-a-password "user list"
    quote changing-a-password --retire-old web=other
    prints other ringfence whoami --credentials new.token
    if ringfence whoami --credentials old.token; then
        return 1
    fi
}

turning-tls-on-later() {
    for host in "${hosts[@]}"; do
        ssh "root@$host" "sed -i '/^[a-z]*_tls_/d' /etc/ringfence/node.toml"
        ssh "root@$host" "rm -r /etc/credstore /etc/ringfence/*.pem; systemctl restart ringfenced"
    done
    wait_until_ready "${hosts[@]}"
    follow turning-tls-on-later
    prints 'port="peer"' metrics rf1.example.net
}

renewing-certificates() {
    serves_its_file() {
        [[ $(openssl s_client -connect "$1:7601" </dev/null 2>&1 | openssl x509) == "$(<"$1.pem")" ]]
    }
    before=$(<rf1.example.net.pem)
    follow renewing-certificates
    [[ $before != "$(<rf1.example.net.pem)" ]]
    for host in "${hosts[@]}"; do eventually serves_its_file "$host"; done
}

changing-the-ca() {
    time_left_has_digits() {
        metrics rf1.example.net | grep -E "^ringfence_certificate_left.*peer\"} [0-9]{$1}$"
    }
    # The CA has five days left, which are six digits of seconds. A year has eight.
    openssl x509 -in ca.pem -signkey ca.key -days 5 -out expiring.pem
    ssh root@rf1.example.net install -m 644 /dev/stdin /etc/ringfence/ca.pem <expiring.pem
    eventually time_left_has_digits 6

    follow changing-the-ca
    time_left_has_digits 8
    for host in "${hosts[@]}"; do
        prints 'curl: .60.' curl -sS --cacert old-ca.pem "https://$host:7601/livez"
        cmp ca.pem "$MACHINES/$host/etc/ringfence/ca.pem"
    done
    [[ $(grep -c BEGIN ca.pem) == 1 ]]
}
