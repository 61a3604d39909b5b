#!/bin/sh
# Hooks of a node in the tests. FOLDER has the server's data, its programs as bin/RELEASE, and these files:
#   options    more options for the server
#   no-save    omits the save line, so that each release uses its default
#   as         a command that runs the server, such as setpriv
#   hold-HOOK  makes that hook wait while the file exists
#   pass-HOOK  lets one waiting hook continue, which deletes the file
#   held       has a line with the release of each hook that began to wait
#
#   store.sh stop|install|start FOLDER RELEASE PORT [MASTER_HOST MASTER_PORT]
#   store.sh set_aside FOLDER RELEASE PORT keep|move
#   store.sh master_moved FOLDER - PORT ARGUMENTS
set -eu
what=$1 folder=$2 release=$3 port=$4
cd "$folder"

is_running() {
    # A process that has ended has no command line, even while its parent has not waited for it.
    [ -s pid ] && grep -q . "/proc/$(cat pid)/cmdline" 2>/dev/null
}

[ ! -e "hold-$what" ] || echo "$release" >>held
while [ -e "hold-$what" ] && ! rm "pass-$what" 2>/dev/null; do sleep 0.05; done
case $what in
stop)
    is_running || exit 0
    # A 6.0 that writes its first AOF refuses to end, so the signal is repeated. A server that hangs is killed after 20 s, as
    # service managers do: 8.0.6 can hang after CLUSTER FAILOVER.
    tries=0
    while is_running; do
        [ $tries -lt 400 ] && signal=TERM || signal=KILL
        kill -$signal "$(cat pid)" 2>/dev/null || :
        tries=$((tries + 1))
        sleep 0.05
    done
    ;;
install)
    [ -x "bin/$release" ] || { echo "there is no program bin/$release" >&2; exit 1; }
    echo "$release" >installed
    ;;
start)
    is_running && exit 0
    set -- --port "$port" --bind 127.0.0.1 --dir "$folder" --logfile "$folder/log" --loglevel verbose \
        --pidfile "$folder/pid" --daemonize yes --repl-backlog-size 64mb --repl-diskless-sync-delay 0 \
        --repl-timeout 10 ${5:+--replicaof "$5" "$6"}
    [ -e no-save ] || set -- --save "3600 1" "$@"
    # shellcheck disable=SC2046 # words
    $(cat as 2>/dev/null) "./bin/$(cat installed)" "$@" $(cat options 2>/dev/null)
    ;;
set_aside)
    if [ "$5" = move ]; then rm -rf dump.rdb appendonly.aof appendonlydir; fi
    echo "$5 for $release"
    ;;
master_moved)
    shift 4
    echo "$*" >>moved
    ;;
esac
