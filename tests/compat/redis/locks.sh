#!/usr/bin/env bash
# A lock by redis-cli, which makes a new connection for each command. See programs.py.
set -euo pipefail

address=$1
redis() { redis-cli -u "redis://$address" "$@"; }
expect() { [[ $1 == "$2" ]] || { echo "expected '$2', got '$1'" && exit 1; }; }

expect "$(redis SET cli owner NX EX 600)" OK
token=$(redis RINGFENCE.TOKEN cli owner)
echo ready
until [[ -e killed ]]; do
    [[ $(redis SET cli rival NX EX 600 2>&1) != OK ]] || expect "two owners" "one owner"
    sleep 0.1
done
expect "$(redis -3 RINGFENCE.TOKEN cli owner)" "$token"
expect "$(redis --scan --pattern 'cli*')" cli
expect "$(printf '%s\n' 'WATCH cli' 'GET cli' MULTI 'DEL cli' EXEC | redis | xargs)" "OK owner OK QUEUED 1"
expect "$(redis SET cli rival NX EX 600)" OK
(($(redis RINGFENCE.TOKEN cli rival) > token))
