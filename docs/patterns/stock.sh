#!/bin/sh
# Event sourcing and a read model with `ringfence stream`. Run it in an empty folder, beside
# `ringfenced --dev`.
set -eu
store=example/stock

# Changes the stock of an item, unless it would fall below zero. The events are the only state.
change() {
    while :; do
        events=$(ringfence stream read $store "$1")
        version=0 left=0
        while read -r number _ amount; do
            version=${number:-0} left=$((left + ${amount:-0}))
        done <<EOF
$events
EOF
        if [ $((left + $3)) -lt 0 ]; then
            echo "$1: only $left left"
            return
        fi
        code=0
        ringfence stream append $store "$1" "$2" "$3" --expect "$version" >/dev/null || code=$?
        # Exit code 3: another writer was first, so decide again.
        [ $code -eq 3 ] || return $code
    done
}

# Adds so many events to the read model: the units of all items. One file has the total and the
# position, so a restart counts no event twice.
project() {
    [ -e model ] || echo "0 0-0" >model
    read -r total after <model
    ringfence stream follow $store --after "$after" --count "$1" | while read -r position _ _ _ amount; do
        total=$((total + amount))
        echo "$total $position" >model.new
        mv model.new model
    done
    echo "in stock: $(cut -d ' ' -f 1 model)"
}

change tea Added 5
change coffee Added 3
project 2
change tea Reserved -4 &
change tea Reserved -4 &
wait
project 1
