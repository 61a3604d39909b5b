#!/bin/sh
# The hook master_moved, for what leads clients to the master. An example: copy the way that you use.
#
#   lead-clients.sh haproxy BACKEND SERVER SOCKET…      SERVER is the new master's name in BACKEND. SOCKET is a stats socket
#                                                       with `level admin`, as socat names it: unix:/run/haproxy/admin.sock, or
#                                                       tcp:10.0.0.9:9999 for another host
#   lead-clients.sh address IP INTERFACE                takes the virtual address IP to this host, which is the new master's
#   lead-clients.sh give-up IP STORE_HOST STORE_PORT    no hook: runs all the time on each host, and removes IP there once the
#                                                       store is a replica
#   lead-clients.sh consul SERVICE HOST PORT            through the agent of this host, whose default token may write the node
#                                                       and the service SERVICE. Clients ask for SERVICE.service.consul
#   lead-clients.sh dns NAME HOST KEY_FILE SERVER       HOST is an address. KEY_FILE, made by tsig-keygen, has the key by which
#                                                       the zone may be updated
#
# Writes are paused until the hook has ended, for at most 1 s. Each way may run again, and does so after a failure.
set -eu
way=$1
shift

fail() {
    echo "lead-clients.sh $way: $*" >&2
    exit 1
}

# Runs a command for at most 0.9 s, and prints its output. A failure is reported with it.
try() {
    output=$(timeout 0.9 "$@" 2>&1) || {
        code=$?
        [ "$code" != 124 ] || output="no end within 0.9 s${output:+: $output}"
        fail "$1: ${output:-exit code $code}"
    }
    [ -z "$output" ] || echo "$output"
}

tell_haproxy() {
    socket=$1 commands=
    servers=$(echo "show servers state $backend" | try socat -t1 - "$socket")
    # The fourth word of each line is the name of a server, except in the titles.
    while read -r first _ _ server _; do
        case $first:$server in
        "#":* | *:) ;;
        *:"$master") is_known=yes ;;
        *) commands="$commands; set server $backend/$server health down; shutdown sessions server $backend/$server" ;;
        esac
    done <<EOF
$servers
EOF
    [ "${is_known:-}" ] || fail "$socket: no server $master in backend $backend: $servers"
    answer=$(echo "set server $backend/$master health up$commands" | try socat -t1 - "$socket")
    [ -z "$answer" ] || fail "$socket: $answer"
}

case $way in
haproxy)
    backend=$1 master=$2
    shift 2
    tellers=
    for socket; do
        tell_haproxy "$socket" &
        tellers="$tellers $!"
    done
    for teller in $tellers; do wait "$teller" || failed=1; done
    exit "${failed:-0}"
    ;;
address)
    command -v arping >/dev/null || fail "arping is missing; install iputils-arping"
    try ip address replace "$1/32" dev "$2"
    # Neighbours send to this host from now on. It is repeated, because the old host answers them too until it gives the
    # address up.
    arping -q -U -c 5 -I "$2" "$1" >/dev/null 2>&1 &
    ;;
give-up)
    # A server that doesn't answer may still be the master. REDISCLI_AUTH has the password, if there is one.
    is_secondary() { redis-cli -h "$1" -p "$2" role | grep -qx slave; }
    while sleep 1; do
        # The new master's host needs a moment to take the address.
        is_secondary "$2" "$3" && sleep 2 && is_secondary "$2" "$3" || continue
        # Clients that stay connected would wait for answers that can't reach them.
        [ -z "$(ip address show to "$1")" ] || { ss -K -t src "$1" && ip address flush to "$1"; } >/dev/null
    done
    ;;
consul)
    # A node of its own: the agents of the servers' nodes would remove a service that they don't know.
    answer=$(try curl -sS -X PUT "${CONSUL_HTTP_ADDR:-http://127.0.0.1:8500}/v1/catalog/register" --data \
        "{\"Node\":\"$1\",\"Address\":\"$2\",\"Service\":{\"Service\":\"$1\",\"Address\":\"$2\",\"Port\":$3}}")
    [ "$answer" = true ] || fail "the agent refuses it: $answer"
    ;;
dns)
    case $2 in *:*) type=AAAA ;; *) type=A ;; esac
    printf '%s\n' "server $4" "update delete $1 $type" "update add $1 5 $type $2" send | try nsupdate -k "$3"
    ;;
*) fail "unknown way; expected haproxy, address, give-up, consul or dns" ;;
esac
