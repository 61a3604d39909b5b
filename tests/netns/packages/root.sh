#!/bin/sh
# Makes a Debian root with systemd and Redis 7.0, with the packages of Redis 8.0, Valkey, two supervisors and keepalived, SSH,
# and the tools to build and install RPMs.
#
#   root.sh FOLDER
set -eu
root=$1
mirror=http://deb.debian.org/debian
command -v debootstrap >/dev/null || { apt-get -qq update && apt-get -qq install -y --no-install-recommends debootstrap; }
rm -rf "$root.new"
debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,nftables,iproute2,apt-utils,procps trixie "$root.new" "$mirror"
cp /etc/resolv.conf "$root.new/etc/"
printf 'deb %s trixie main\ndeb %s bookworm main\n' "$mirror" "$mirror" >"$root.new/etc/apt/sources.list"
chroot "$root.new" sh -eu <<'END'
export DEBIAN_FRONTEND=noninteractive
apt-get -qq update
old=$(apt-cache madison redis-server | awk '$3 ~ /:7\.0/ { print $3; exit }')
new=$(apt-cache madison redis-server | awk '$3 ~ /:8\.0/ { print $3; exit }')
apt-get -qq install -y --no-install-recommends "redis-server=$old" "redis-sentinel=$old" "redis-tools=$old" \
    dnf dnf-plugins-core rpm createrepo-c openssh-server openssh-client sudo curl
mkdir -p /srv/packages
cd /srv/packages
for version in "$old" "$new"; do
    apt-get -qq -o APT::Sandbox::User=root download "redis-server=$version" "redis-sentinel=$version" "redis-tools=$version"
done
download_missing() {
    # shellcheck disable=SC2046 # one package per word
    apt-get -qq -o APT::Sandbox::User=root download \
        $(apt-get -s install --no-install-recommends "$@" | awk '$1 == "Inst" { print $2 }')
}
download_missing valkey-server valkey-sentinel
mkdir supervisors keepalived
(cd keepalived && download_missing keepalived)
(cd supervisors && download_missing supervisor runit)
apt-ftparchive packages . >Packages
# The hosts of the test reach no mirror.
echo 'deb [trusted=yes] file:/srv/packages ./' >/etc/apt/sources.list
apt-get -qq update
apt-get -qq clean
systemctl disable --quiet redis-server redis-sentinel ssh
# Every reload of systemd runs each generator and parses each wanted unit. These serve only hardware, consoles and housekeeping.
cd /usr/lib/systemd
find system-generators -type f ! -name systemd-sysv-generator -delete
rm -r system/timers.target.wants /etc/systemd/system/timers.target.wants /etc/systemd/system/sysinit.target.wants
find system/sysinit.target.wants system/sockets.target.wants system/multi-user.target.wants -type l \
    ! -name 'dbus.*' ! -name 'systemd-journald*' ! -name systemd-journal-flush.service ! -name systemd-tmpfiles-setup.service \
    ! -name systemd-sysctl.service ! -name systemd-logind.service ! -name systemd-user-sessions.service -delete
for unit in modprobe@.service systemd-networkd.service systemd-networkd.socket rescue.service emergency.service; do
    ln -s /dev/null "/etc/systemd/system/$unit"
done
END
rm -rf "$root"
mv "$root.new" "$root"
