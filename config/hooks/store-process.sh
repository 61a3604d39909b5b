#!/bin/sh
# The hooks for a store that neither a package nor a service manager looks after. An example. Run it as the store's user.
#
#   store-process.sh install RELEASE SERVER                          checks that the program is there
#   store-process.sh check RELEASE SERVER CONFIG                     tries whether it would start; see check-start.sh
#   store-process.sh save RELEASE SERVER HOST PORT FOLDER            keeps a snapshot; see save-snapshot.sh
#   store-process.sh stop PORT
#   store-process.sh start RELEASE SERVER CONFIG FOLDER PORT
#
# SERVER is the program of every release, with VERSION for its number: /opt/redis-VERSION/bin/redis-server. For redis-8.0, the
# newest 8.0.x counts if there is no 8.0. FOLDER has the store's data.
set -eu
way=$1
shift
own=$(dirname "$0")

fail() { echo "store-process.sh: $*" >&2; exit 1; }

# Prints the program of a release.
program() {
    number=${1##*-}
    exact=${2%%VERSION*}$number${2#*VERSION}
    if [ -x "$exact" ]; then
        echo "$exact"
        return
    fi
    newest=$(ls -d "${2%%VERSION*}$number".*"${2#*VERSION}" 2>/dev/null | sort -V | tail -n 1)
    [ -n "$newest" ] || fail "there is no program $exact: install $1 there"
    echo "$newest"
}

# Prints the process that listens at a port.
process() { ss -ltnpH "sport = :$1" | sed -n 's/.*pid=\([0-9]*\),.*/\1/p' | head -n 1; }

command -v ss >/dev/null || fail "ss is missing: install iproute2"
case $way in
install) program "$1" "$2" ;;
check)
    server=$(program "$1" "$2")
    exec "$own/check-start.sh" "$1" "$3" "$server"
    ;;
save)
    server=$(program "$1" "$2")
    if [ -r "$own/store.password" ]; then
        REDISCLI_AUTH=$(cat "$own/store.password")
        export REDISCLI_AUTH
    fi
    if [ -r "$own/store-ca.crt" ]; then
        export REDIS_TLS="$own"
    fi
    REDIS_CLI=${server%-server}-cli exec "$own/save-snapshot.sh" "$1" "$3" "$4" "$5" "${server%-server}-check-rdb"
    ;;
stop)
    pid=$(process "$1")
    [ -n "$pid" ] || exit 0
    kill "$pid"
    while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
    ;;
start)
    server=$(program "$1" "$2")
    [ -z "$(process "$5")" ] || exit 0
    # Relative paths in CONFIG start there.
    cd "$4"
    exec "$server" "$3" --daemonize yes
    ;;
*) fail "expected install, check, save, stop or start, got: $way" ;;
esac
