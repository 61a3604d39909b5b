#!/bin/sh
# The start hook for Redis and Valkey, with a configuration for each release. An example.
#
#   start-store.sh RELEASE FROM MASTER_HOST MASTER_PORT CONFIG COMMAND…
#
# COMMAND starts the store with the file CONFIG, such as `systemctl start redis`. Run this as root or as the owner of the file.
#
# An older release doesn't start with what a newer one writes into the file. So before the first start of another release,
# CONFIG and the ACL file that it names are copied, with FROM at the end of their names. They are put back when FROM starts
# again, and the newer ones stay beside them, with .left at the end. CONFIG.release names the release that CONFIG is for.
#
# The store starts as a secondary of the master. A node of a cluster knows its master by itself, and refuses to start with a
# replicaof.
set -eu
release=$1 from=$2 master="$3 $4" config=$5
shift 5

setting() { sed -n "s/^[[:space:]]*$1[[:space:]]\{1,\}//p" "$config" | tail -n 1 | tr -d "\"'"; }
# Replaces a file completely or not at all.
copy() { cp -p "$1" "$2.new" && mv -f "$2.new" "$2"; }

[ -f "$config" ] || { echo "there is no configuration file $config" >&2; exit 1; }
[ ! -L "$config" ] || config=$(readlink -f "$config")
acl=$(setting aclfile)
case $acl in /* | "") ;; *) acl=$(setting dir)/$acl ;; esac
is_for=$(cat "$config.release" 2>/dev/null || echo "$from")

if [ "$is_for" != "$release" ]; then
    for file in "$config" ${acl:+"$acl"}; do
        if [ "$release" != "$from" ]; then
            [ ! -f "$file" ] || copy "$file" "$file.$from"
        elif [ -f "$file.$from" ]; then
            [ ! -f "$file" ] || copy "$file" "$file.left"
            copy "$file.$from" "$file"
        fi
    done
    # Until 6.2, users without rules for channels may use all; from 7.0 on, none.
    case $release,$from in
    "$from,"* | redis-6.0*) ;;
    *,redis-[56].*) grep -q '^acl-pubsub-default' "$config" || printf '\nacl-pubsub-default allchannels\n' >>"$config" ;;
    esac
fi
echo "$release" >"$config.release"

cp -p "$config" "$config.new"
case $(setting cluster-enabled) in
[Yy][Ee][Ss]*) : >"$config.new" ;;
*) echo "replicaof $master" >"$config.new" ;;
esac
sed '/^[[:space:]]*replicaof[[:space:]]/d; /^[[:space:]]*slaveof[[:space:]]/d' "$config" >>"$config.new"
mv -f "$config.new" "$config"
exec "$@"
