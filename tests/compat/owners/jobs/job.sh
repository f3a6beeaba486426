#!/usr/bin/env bash
# Records steps until the file `resume` exists. As many jobs do, it works in a child process, and
# doesn't stop at TERM.
trap '' TERM
exec 9<> <(:)
(until [[ -e resume ]]; do
    echo step >>record
    read -r -t 0.05 -u 9
done)
exit 0
