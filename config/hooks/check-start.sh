#!/bin/sh
# The check_start hook for Redis and Valkey: tries whether a release starts, while the server goes on. An example.
#
#   check-start.sh RELEASE CONFIG SERVER
#
# SERVER is the program of RELEASE. It starts with a copy of the files that start-store.sh would give it, in a temporary
# directory: without data, master or its real ports. It is stopped once it would accept clients. Run this as the server's user.
exec "${SEGUE:-segue}" hook check-start "$@"
