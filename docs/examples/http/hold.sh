exec 3< <(exec curl -sfNX POST http://127.0.0.1:7601/v1/locks/nightly-job/hold)
holder=$!
read -r token <&3 || exit 1  # Waits for the lock.
./job.sh "$token" &
job=$!
(while read -rt 6 <&3; do :; done; kill "$job") 2>/dev/null &
wait "$job"
code=$?
kill "$holder"  # Releases the lock.
exit "$code"
