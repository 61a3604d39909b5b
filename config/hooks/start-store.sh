#!/bin/sh
# The start hook for Redis and Valkey, with a configuration for each release. An example.
#
#   start-store.sh RELEASE FROM MASTER_HOST MASTER_PORT CONFIG COMMAND…
#
# COMMAND starts the server with the file CONFIG, such as `systemctl start redis`. Run this as root or as the owner of the file.
#
# An older release doesn't start with what a newer one writes into the file. So before the first start of another release,
# CONFIG and the ACL file that it names are copied, with FROM at the end of their names. They are put back when FROM starts
# again, and the newer ones stay beside them, with .left at the end. CONFIG.release names the release that CONFIG is for.
#
# The server starts as a replica of the master. A node of a cluster knows its master by itself, and refuses to start with a
# replicaof.
exec "${SEGUE:-segue}" hook start-store "$@"
