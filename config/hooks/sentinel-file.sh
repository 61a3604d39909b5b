#!/bin/sh
# Makes the configuration file of a Sentinel fit the release that starts next. An example for the install hook, where Sentinels are
# upgraded with the server. Run it as root or as the owner of the file.
#
#   sentinel-file.sh RELEASE FILE
#
# Until 6.2, a Sentinel doesn't start with what a newer one has written into its file. From 7.0 on, clients could not subscribe to
# the messages of a Sentinel whose file a 6.0 has written.
exec "${SEGUE:-segue}" hook sentinel-file "$@"
