#!/bin/sh
# Runs a hook as root, for a sidecar under the unit segue.service, which has no rights of its own.
#
#   run-as-root.sh HOOK ARGUMENT…
#
# starts the unit segue-hook@.service, which runs /etc/segue/hooks/HOOK with these arguments. Only root may write to that directory.
# Arguments may not contain white space. The hook's output goes to the journal, and its last lines to whoever calls this script: to
# standard error if the hook has failed.
exec "${SEGUE:-segue}" hook run-as-root /run/segue-hooks /etc/segue/hooks/ "$@"
