#!/bin/sh
# The install and check_start hooks for a server from Debian packages. An example. Run it as root.
#
#   install-package.sh install RELEASE PACKAGE UNIT             installs the newest version of RELEASE that apt knows
#   install-package.sh check RELEASE PACKAGE CONFIG USER        tries whether that version would start; see check-start.sh
#
# RELEASE is like redis-8.0, and PACKAGE has the server, such as redis-server. Packages of the same source that are installed, such as
# redis-sentinel, get the same version. The systemd unit UNIT is not started, and files in /etc that were changed stay as they are.
#
# apt needs a source for each release, also for the rollback.
exec "${SEGUE:-segue}" hook install-package "$@"
