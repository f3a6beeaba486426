"""The table: each combination takes its own way through the code."""

from __future__ import annotations

# The line that the user types. RUN is the tool with its command. `next` is a script's next step.
CALLERS = {
    "shell": "RUN",
    "loop": "for _ in 1 2; do RUN; touch next; done",
    "background": "RUN &",
    "redirected": "RUN </dev/null",
    "script": 'bash -c "RUN; touch next"',
    "unprivileged": 'setpriv --bounding-set=-kill bash -c "RUN; touch next"',
    "dash": 'sh -c "RUN; touch next"',
    "reading-script": 'bash -c "RUN <&0 & read -r line; touch \\$line; wait"',
    "substitution": "output=$(RUN)",
    "first": "RUN | less",
    "middle": "sleep 0 | RUN | less",
    "last": "sleep 0 | RUN",
    "before-reader": "RUN | (until [ -e turn ]; do sleep 0.1; done; touch $(head -1 </dev/tty))",
    "before-head": "set -o pipefail; RUN | until [ -e close ]; do sleep 0.1; done",
    "xargs": "echo word | xargs RUN",
    "nohup": "nohup RUN &",
    "no-terminal": '(setsid bash -c "RUN; touch next" </dev/null; exit $?)',
    "pid-1": "unshare --pid --fork --mount-proc RUN",
}

NOBODY = "setpriv --reuid=65534 --regid=65534 --clear-groups"
# Each command, with its number of workers. INNER takes a second lock.
COMMANDS = {
    "plain": ("./work", 1),
    "printing": ("./work prints", 1),
    "noting": ("./work notes", 1),
    "handling": ("./work handles", 1),
    "children": ("sh -c './work & ./work; wait'", 2),
    "scattered": ("sh -c './work & (setsid ./work &); env -i timeout 1h ./work & ./work'", 4),
    "reading": ("./reader", 1),
    "catching": ("./reader catches", 1),
    "timeout": ("timeout 1h ./reader", 1),
    "user": (f"{NOBODY} ./work", 1),
    # As under `su -`, only its parent shows where the worker came from.
    "login": (f"env -i setsid --fork --wait {NOBODY} ./work", 1),
    # As with nginx, neither its group, its parent nor its environment shows that.
    "daemon": ("sh -c 'env -i setsid --fork ./work; exec ./work notes'", 2),
    "deaf": ("env --ignore-signal=TERM,TSTP,HUP ./work", 1),
    "ignores-term": ("env --ignore-signal=TERM ./work", 1),
    "nested": ("INNER ./work", 1),
    "nested-reading": ("sh -c 'INNER ./reader; touch next'", 1),
}

# The tool, the caller, the command, and the events.
TABLE = """
lock    shell           plain           ctrl-c ctrl-z-fg ctrl-z-bg ctrl-z-kill hang-up
lock    shell           reading         answer answer-ctrl-z-fg
lock    shell           ignores-term    ctrl-z-expiry
lock    shell           deaf            stop
lock    shell           scattered       ctrl-z-expiry stop-group kill
lock    shell           nested          ctrl-c ctrl-z-fg stop kill-inner
lock    loop            plain           ctrl-c
lock    loop            catching        answer-ctrl-c
lock    background      plain           ctrl-c-waiting
lock    background      noting          busy
lock    redirected      children        ctrl-c ctrl-z-fg ctrl-z-bg kill-both
lock    redirected      noting          resize stop-briefly cut-off
lock    redirected      handling        ctrl-c-handled
lock    redirected      deaf            ctrl-z-expiry
lock    redirected      user            kill kill-both kill-guard-stop
lock    redirected      login           kill stop
lock    redirected      daemon          cut-off stop
lock    script          plain           ctrl-c int-worker ctrl-z-fg hang-up sleep-machine
lock    script          children        kill-group stop-group
lock    script          reading         answer answer-ctrl-c answer-ctrl-z-fg
lock    script          catching        ctrl-c answer-ctrl-c
lock    script          timeout         answer-alone
lock    script          nested          ctrl-c ctrl-z-fg ctrl-z-expiry kill
lock    script          nested-reading  answer answer-ctrl-c answer-ctrl-z-fg
lock    script          plain           ctrl-c-releasing
lock    unprivileged    user            lend-ctrl-c
lock    dash            reading         answer-ctrl-c
lock    reading-script  plain           caller-reads
lock    substitution    reading         answer
lock    first           printing        page
lock    middle          printing        page
lock    last            plain           ctrl-c ctrl-z-fg
lock    last            reading         answer
lock    before-reader   reading         take-turns
lock    before-head     printing        close-output
lock    xargs           plain           ctrl-c ctrl-z-fg
lock    xargs           ignores-term    ctrl-z-expiry
lock    nohup           children        hang-up-ignored kill
lock    nohup           reading         ask-hang-up
lock    no-terminal     plain           int-group
lock    no-terminal     scattered       kill-group stop
lock    pid-1           scattered       stop kill
lock    pid-1           reading         answer-alone
elect   redirected      noting          cut-off
elect   script          plain           ctrl-c
elect   redirected      children        ctrl-z-fg stop kill
once    redirected      noting          cut-off cut-off-healed
once    script          plain           ctrl-c
once    redirected      children        ctrl-z-fg stop kill
shards  redirected      noting          cut-off
shards  redirected      children        stop kill
"""
