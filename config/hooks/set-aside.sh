#!/bin/sh
# The set_aside hook for Redis and Valkey. An example. The store is down, and FOLDER has the files of the other release.
#
#   set-aside.sh keep|move RELEASE FOLDER
#
# keep: RELEASE can read the files, so they stay.
# move: it can't. They replace those in FOLDER/aside, and the store starts empty: its master sends everything.
#
# With `move` and without an AOF, the snapshot is converted for RELEASE if nothing is lost by that. The store then starts
# with its data, and avoids a full sync if its master's backlog reaches back far enough.
set -eu
data=$1 release=$2
cd "$3"

case $data in
keep) exit 0 ;;
move) ;;
*) echo "expected keep or move, got: $data" >&2; exit 1 ;;
esac
mkdir -p aside
for file in dump.rdb appendonly.aof appendonlydir; do
    [ -e "$file" ] || continue
    rm -rf "aside/$file"
    mv "$file" aside/
    moved=${moved:-}$file
done
[ "${moved:-}" = dump.rdb ] || exit 0
if "${SEGUE:-segue}" convert --loss refuse --to "$release" aside/dump.rdb dump.rdb; then
    # The store can't read a file of root.
    [ "$(id -u)" != 0 ] || chown --reference=aside/dump.rdb dump.rdb
else
    echo "the snapshot was not converted: the store starts empty"
fi
