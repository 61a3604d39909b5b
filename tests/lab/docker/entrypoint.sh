#!/bin/sh
# Does what the entrypoints of the servers' images do: a server that is started as root gets its directory, and another user.
set -eu

case "$1:$(id -u)" in
*-server:0)
    chown -R 999:999 .
    exec gosu 999:999 "$0" "$@"
    ;;
esac
exec "$@"
