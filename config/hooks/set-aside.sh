#!/bin/sh
# The set_aside hook for Redis and Valkey. An example. The server is down, and FOLDER has the files of the other release.
#
#   set-aside.sh keep|move|convert RELEASE FOLDER
#
# keep: RELEASE can read the files, so they stay.
# move: it can't. The snapshot is converted if that loses nothing, and all other files go to FOLDER/aside. A server that starts
# empty gets a full sync. Only the default file names are known; [upgrade.host] gets the real ones from the server.
# convert: it can't, and the server has the only copy of its data. Its files are converted without loss, or the hook fails.
#
# Segue passes convert only if the command below is unchanged, and the only one.
exec "${SEGUE:-segue}" hook set-aside "$@"
