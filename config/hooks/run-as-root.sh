#!/bin/sh
# Runs a hook as root, for a sidecar under the unit segue.service, which has no rights of its own.
#
#   run-as-root.sh HOOK ARGUMENT…
#
# starts the unit segue-hook@.service, which runs /etc/segue/hooks/HOOK with these arguments. Only root may write to that folder.
# Arguments may not contain white space. The hook's output goes to the journal, and its last lines to whoever calls this script: to
# standard error if the hook has failed.
set -euf
outputs=/run/segue-hooks

if [ "$1" != --in-unit ]; then
    unit=segue-hook@$(systemd-escape -- "$*").service
    written() { stat -c %i.%z "$outputs/$unit" 2>/dev/null || :; }
    before=$(written) status=0
    # Of a failed hook, systemd only says that its unit has failed.
    said=$(systemctl start "$unit" 2>&1) || status=$?
    if [ "$(written)" = "$before" ] || [ ! -s "$outputs/$unit" ]; then
        [ -z "$said" ] || echo "$said" >&2
    elif [ "$status" = 0 ]; then
        tail -n 20 "$outputs/$unit"
    else
        tail -n 20 "$outputs/$unit" >&2
    fi
    exit "$status"
fi

# shellcheck disable=SC2086 # words
set -- $2
hook=$1 unit=segue-hook@$(systemd-escape -- "$*").service
shift
case $hook in */* | .*) echo "a hook is a file in /etc/segue/hooks, not $hook" >&2; exit 2 ;; esac
mkdir -p -m 755 "$outputs"
rm -f "$outputs/$unit"
# A hook that has taken too long goes on here, such as an installation. The next one waits for its end.
exec 9>"$outputs/lock"
[ "$hook" = master_moved ] || flock 9
status=0
"/etc/segue/hooks/$hook" "$@" >"$outputs/$unit" 2>&1 9>&- || status=$?
cat "$outputs/$unit"
exit "$status"
