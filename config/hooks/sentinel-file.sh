#!/bin/sh
# Makes the configuration file of a sentinel fit the release that starts next. An example for the install hook, where sentinels are
# upgraded with the store. Run it as root or as the owner of the file.
#
#   sentinel-file.sh RELEASE FILE
#
# Until 6.2, a sentinel doesn't start with what a newer one has written into its file. From 7.0 on, clients could not subscribe to
# the messages of a sentinel whose file a 6.0 has written.
set -eu
release=$1 file=$2

[ -f "$file" ] || { echo "there is no configuration file $file" >&2; exit 1; }
[ ! -L "$file" ] || file=$(readlink -f "$file")
case $release in
redis-5.*) change='/^latency-tracking-info-percentiles /d; /^acl-pubsub-default /d; /^user /d' ;;
redis-6.0*)
    change='/^latency-tracking-info-percentiles /d; /^acl-pubsub-default /d
        /^user /s/ \(sanitize-payload\|skip-sanitize-payload\|resetchannels\|allchannels\|&[^ ]*\)//g'
    ;;
redis-6.*) change='/^latency-tracking-info-percentiles /d' ;;
*) change='/^acl-pubsub-default /d; $a\
acl-pubsub-default allchannels' ;;
esac
cp -p "$file" "$file.new"
sed "$change" "$file" >"$file.new"
mv -f "$file.new" "$file"
