#!/bin/sh
# Makes the configuration file of a sentinel fit the release that starts next. An example for the install hook, where sentinels are
# upgraded with the store. Run it as root or as the owner of the file.
#
#   sentinel-file.sh RELEASE FILE
#
# Until 6.2, a sentinel doesn't start with what a newer one has written into its file. From 7.0 on, clients could not subscribe to
# the messages of a sentinel whose file a 6.0 has written.
exec "${SEGUE:-segue}" hook sentinel-file "$@"
