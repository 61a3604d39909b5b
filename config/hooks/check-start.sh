#!/bin/sh
# The check_start hook for Redis and Valkey: tries whether a release starts, while the store goes on. An example.
#
#   check-start.sh RELEASE CONFIG SERVER
#
# SERVER is the program of RELEASE. It starts with a copy of the files that start-store.sh would give it, in a temporary
# folder: without data, port, master or cluster. It is stopped once it would accept clients. Run this as the store's user.
set -eu
release=$1 config=$2 server=$3
tries=200    # a tenth of a second each

[ -x "$server" ] || { echo "it is not checked whether $release starts: there is no program $server"; exit 0; }
[ -r "$config" ] || { echo "$config can't be read: run this as the store's user" >&2; exit 1; }
[ ! -L "$config" ] || config=$(readlink -f "$config")
own=
[ "$(cat "$config.release" 2>/dev/null)" = "$release" ] || [ ! -f "$config.$release" ] || own=.$release

setting() { sed -n "s/^[[:space:]]*$1[[:space:]]\{1,\}//p" "$config$own" | tail -n 1 | tr -d "\"'"; }

folder=$(mktemp -d)
pid=
trap '{ [ -z "$pid" ] || { kill -9 "$pid" && wait "$pid"; } || :; } 2>/dev/null; rm -rf "$folder"' EXIT
trap 'exit 1' HUP INT TERM

# The lines keep their numbers, for the messages.
without=
for name in port tls-port rdma-port unixsocket dir save appendonly replicaof slaveof cluster-enabled aclfile include \
    daemonize supervised pidfile logfile loglevel syslog-enabled; do
    without="$without;s/^[[:space:]]*$name[[:space:]].*//"
done
sed "${without#;}" "$config$own" >"$folder/conf"
cat >>"$folder/conf" <<END

port 0
unixsocket $folder/socket
dir $folder
save ""
appendonly no
daemonize no
loglevel notice
END
acl=$(setting aclfile)
case $acl in /* | "") ;; *) acl=$(setting dir)/$acl ;; esac
if [ -n "$acl" ]; then
    [ -z "$own" ] || [ ! -f "$acl$own" ] || acl=$acl$own
    cp "$acl" "$folder/acl"
    echo "aclfile $folder/acl" >>"$folder/conf"
fi

: >"$folder/log"
"$server" "$folder/conf" >"$folder/log" 2>&1 &
pid=$!
while kill -0 "$pid" 2>/dev/null && [ "$tries" -gt 0 ]; do
    ! grep -q 'eady to accept connections' "$folder/log" || exit 0
    tries=$((tries - 1))
    sleep 0.1
done
why=$(grep -v -e '# WARNING' -e '^$' "$folder/log" | tail -n 3 | sed "s|$folder/conf|$config$own|g; s|$folder/acl|$acl|g
    s/^[0-9]*:[A-Z] .* [#*] //" | tr '\n' ' ' | cut -c 1-300)
echo "$release does not start with $config$own: $why (remove that, or keep a file for each release: start-store.sh)" >&2
exit 1
