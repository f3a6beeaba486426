# curl ignores the terminal's signals, so that Ctrl-C can't free the lock before the job has ended.
exec 3< <(trap '' INT HUP; exec curl -sfNX POST http://127.0.0.1:7601/v1/locks/nightly-job/hold)
holder=$! job=
trap 'kill -KILL -- "-$job" 2>/dev/null; kill "$holder"' EXIT  # Ends the job, then releases the lock.
read -r token <&3 || exit 1  # Waits for the lock.
set -m  # The job gets a process group, so that a kill also reaches the programs that it has started.
./job.sh "$token" </dev/null &
job=$!
(while read -rt 6 <&3; do :; done; kill -KILL -- "-$job") 2>/dev/null &
wait "$job"
