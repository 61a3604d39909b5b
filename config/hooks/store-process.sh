#!/bin/sh
# The hooks for a server that neither a package nor a service manager looks after. An example. Run it as the server's user.
#
#   store-process.sh install RELEASE SERVER                          checks that the program is there
#   store-process.sh check RELEASE SERVER CONFIG                     tries whether it would start; see check-start.sh
#   store-process.sh save RELEASE SERVER HOST PORT FOLDER            keeps a snapshot; see save-snapshot.sh
#   store-process.sh stop PORT
#   store-process.sh start RELEASE SERVER CONFIG FOLDER PORT
#
# SERVER is the program of every release, with VERSION for its number: /opt/redis-VERSION/bin/redis-server. For redis-8.0, the
# newest 8.0.x counts. FOLDER has the server's data.
exec "${SEGUE:-segue}" hook store-process "$(dirname "$0")" "$@"
