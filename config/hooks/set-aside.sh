#!/bin/sh
# The set_aside hook for Redis and Valkey. An example. The server is down, and FOLDER has the files of the other release.
#
#   set-aside.sh keep|move RELEASE FOLDER
#
# keep: RELEASE can read the files, so they stay.
# move: it can't. The snapshot is converted if that loses nothing, and all other files go to FOLDER/aside. A server that starts
# empty gets a full sync.
#
# This hook knows only the default file names. [upgrade.host] gets the real ones from the server.
exec "${SEGUE:-segue}" hook set-aside "$@"
