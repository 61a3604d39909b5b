#!/bin/sh
# Sets up the sidecar of this host from a directory that `segue init` has written. Run it there as root. It may run again.
#
# The files are copied to /etc/segue, and systemd starts the sidecar. The server is not touched.
#
# `set-up.sh remove` removes all of that again. Run `segue leave` before.
exec "${SEGUE:-segue}" hook set-up "$(dirname "$0")" "$@"
