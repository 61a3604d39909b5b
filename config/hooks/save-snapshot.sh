#!/bin/sh
# The save_snapshot hook for Redis and Valkey: keeps a snapshot from before the upgrade, and checks it. An example.
#
#   save-snapshot.sh RELEASE HOST PORT FOLDER CHECK
#
# FOLDER has the store's data, and CHECK is the program of RELEASE that checks snapshots, such as redis-check-rdb. The snapshot
# becomes FOLDER/before-upgrade.rdb, and replaces that of an earlier upgrade. It is a link, which costs no space until the
# store saves again. Delete it when you need it no longer. Set REDISCLI_AUTH if the store asks for a password, and REDIS_USER if
# another user than `default` logs in: it needs the right +bgsave. For a port with TLS, set REDIS_TLS to the folder with
# store-ca.crt, store.crt and store.key.
set -eu
release=$1 host=$2 port=$3 folder=$4 check=$5

ask() {
    "${REDIS_CLI:-redis-cli}" ${REDIS_USER:+--user "$REDIS_USER"} \
        ${REDIS_TLS:+--tls --cacert "$REDIS_TLS/store-ca.crt" --cert "$REDIS_TLS/store.crt" --key "$REDIS_TLS/store.key"} \
        -h "$host" -p "$port" "$@" | tr -d '\r'
}
field() { ask INFO persistence | sed -n "s/^$1://p"; }
fail() { echo "$1" >&2; exit 1; }

until answer=$(ask BGSAVE); [ "$answer" = "Background saving started" ]; do
    case $answer in
    *"in progress"* | *already*) sleep 1 ;;
    *) fail "the store at $host:$port saves no snapshot: $answer" ;;
    esac
done
while [ "$(field rdb_bgsave_in_progress)" = 1 ]; do sleep 0.2; done
[ "$(field rdb_last_bgsave_status)" = ok ] || fail "the store at $host:$port could not save a snapshot: see its log"

saved=$folder/$(ask CONFIG GET dbfilename | sed -n 2p)
[ -f "$saved" ] || fail "there is no snapshot $saved: check the folder"
# The store needs room for its next snapshot, and for the one after that.
needed=$(($(wc -c <"$saved") / 512)) free=$(df -Pk "$folder" | awk 'NR == 2 { print $4 }')
[ "$free" -gt "$needed" ] || fail "$folder has $free KiB free, and the next snapshots need $needed: make room"
kept=$folder/before-upgrade.rdb
ln -f "$saved" "$kept"
found=$("$check" "$kept" 2>&1) || fail "$release can't read $kept: $(echo "$found" | tail -n 1)"
echo "the snapshot from before the upgrade, which $release can read: $kept"
