# The faults that the scenarios stage. Their arguments are hosts.
# shellcheck shell=bash

lose_logins() { rm -r "$HOME/.config/ringfence/tokens"; }

crash() {
    kill -KILL "$(<"$MACHINES/$1/run/pid")"
    flock "$MACHINES/$1/run/running" true
    rm -r "${MACHINES:?}/$1/run"
}

lose_disk() {
    crash "$1"
    find "$MACHINES/$1/var/lib/ringfence" -mindepth 1 -delete
}

lose_machine() {
    crash "$1"
    rm -r "${MACHINES:?}/$1"
}

# rename_machine OLD NEW
rename_machine() {
    rm -r "${MACHINES:?}/$2"
    mv "$MACHINES/$1" "$MACHINES/$2"
}
