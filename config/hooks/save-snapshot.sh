#!/bin/sh
# The save_snapshot hook for Redis and Valkey: keeps a snapshot from before the upgrade, and checks it. An example.
#
#   save-snapshot.sh RELEASE HOST PORT FOLDER CHECK
#
# FOLDER has the server's data, and CHECK is the program of RELEASE that checks snapshots, such as redis-check-rdb. The snapshot
# becomes FOLDER/before-upgrade.rdb, and replaces that of an earlier upgrade. It is a link, which costs no space until the
# store saves again. Delete it when you need it no longer. Set REDISCLI_AUTH if the server asks for a password, and REDIS_USER if
# another user than `default` logs in: it needs the right +bgsave. For a port with TLS, set REDIS_TLS to the directory with
# store-ca.crt, store.crt and store.key.
exec "${SEGUE:-segue}" hook save-snapshot "$@"
