# The client that holds a lock and writes during a trial. It runs in the image, until the file
# /tmp/stop exists. checks.sh judges what it prints. It never repeats a write.
# shellcheck shell=bash

keep_writing() {
    local count=0
    until [[ -e /tmp/stop ]]; do
        count=$((count + 1))
        if ringfence kv put "app/written/$count" value --holds "app/witness=$RINGFENCE_TOKEN" >/dev/null; then
            echo "acknowledged app/written/$count"
        else
            echo "failed with exit code $? at $(date +%T)"
        fi
        sleep 0.5
    done
}
export -f keep_writing

if [[ ${PASSWORD-} ]]; then
    ringfence login app --password-file - --out /tmp/token <<<"$PASSWORD"
    export RINGFENCE_CREDENTIALS=/tmp/token
fi
ringfence lock run app/witness --ttl "$TTL" -- bash -c keep_writing
echo "the lock ended with exit code $?"
ringfence --timeout 1m kv list app/written/ --keys-only
echo "the witness has ended"
