#!/bin/sh
# Replaces Debian's Redis on a test host with the same binaries in another form, and prints the name of the server's unit.
#
#   hosts.sh apt|dnf|directory
set -eu
kind=$1
[ "$kind" != apt ] || exec echo redis-server
exec 3>&1 >&2

# Unpacks each release to /opt/PRODUCT-VERSION.
for file in /srv/packages/*-tools_*.deb; do
    product=$(dpkg-deb -f "$file" Package | sed 's/-tools//')
    root=/opt/$product-$(dpkg-deb -f "$file" Version | sed 's/^[0-9]*://; s/[-+].*//')
    dpkg-deb -x "$file" "$root"
    ln -s "$product-check-rdb" "$root/usr/bin/$product-server"
    ln -s "$product-check-rdb" "$root/usr/bin/$product-sentinel"
done
for file in /srv/packages/lib*.deb; do [ ! -f "$file" ] || dpkg -i "$file"; done
mkdir /root/stock
cp /etc/redis/*.conf /root/stock
dpkg --purge redis-server redis-sentinel redis-tools
old=$(echo /opt/redis-7.0*)
ln -s "$old/usr/bin/redis-cli" /usr/sbin/redis-cli

# Prints a unit for PRODUCT that runs COMMAND.
unit() {
    printf '[Service]\nType=notify\nUser=%s\nGroup=%s\nRuntimeDirectory=%s\nRuntimeDirectoryPreserve=yes\nRestart=always\n' "$1" "$1" "$1"
    printf 'ExecStart=%s --daemonize no --supervised systemd\n[Install]\nWantedBy=multi-user.target\n' "$2"
}

if [ "$kind" = directory ]; then
    getent passwd redis || useradd --system --user-group redis
    install -d /etc/redis
    install -d -o redis -g redis /var/lib/redis /var/log/redis
    install -m 644 /root/stock/redis.conf /etc/redis
    install -o redis /root/stock/sentinel.conf /var/lib/redis
    ln -s /var/lib/redis/sentinel.conf /etc/redis
    unit redis "$old/usr/bin/redis-server /etc/redis/redis.conf" >/etc/systemd/system/cache.service
    unit redis "$old/usr/bin/redis-sentinel /var/lib/redis/sentinel.conf" >/etc/systemd/system/redis-sentinel.service
    systemctl daemon-reload
    exec echo cache >&3
fi

# RPMs with the layout of Fedora's.
mkdir -p /etc/rpm /etc/dnf/vars /etc/yum.repos.d /srv/rpms
echo '%_dbpath /var/lib/rpm' >/etc/rpm/macros
echo 1 >/etc/dnf/vars/releasever
# Debian enables a plugin that keeps a second repository.
rm -f /etc/dnf/plugins/local.conf /usr/lib/python3/dist-packages/dnf-plugins/local.py
for root in /opt/*-[0-9]*; do
    name=${root#/opt/}
    product=${name%-*}
    mkdir -p "$root/usr/lib/systemd/system" "$root/etc/$product" "$root/var/lib/$product" "$root/var/log/$product"
    sed "s/redis/$product/g" /root/stock/redis.conf >"$root/etc/$product/$product.conf"
    sed "s/redis/$product/g" /root/stock/sentinel.conf >"$root/etc/$product/sentinel.conf"
    unit "$product" "/usr/bin/$product-server /etc/$product/$product.conf" >"$root/usr/lib/systemd/system/$product.service"
    unit "$product" "/usr/bin/$product-sentinel /etc/$product/sentinel.conf" >"$root/usr/lib/systemd/system/$product-sentinel.service"
    cat >/root/spec <<END
%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w1.gzdio
Name: $product
Version: ${name##*-}
Release: 1
Summary: A server for tests
License: BSD
AutoReqProv: no
Provides: /bin/sh user($product) group($product)
%description
A server for tests.
%install
cp -a $root/etc $root/var %{buildroot}
mkdir -p %{buildroot}/usr
cp -a $root/usr/bin $root/usr/lib %{buildroot}/usr
%pre
getent passwd $product || useradd --system --user-group $product
%postun
systemctl try-restart $product $product-sentinel || :
%files
/usr/bin/*
/usr/lib/systemd/system/*
%attr(750,$product,root) %dir /etc/$product
%attr(640,$product,root) %config(noreplace) /etc/$product/*
%attr(750,$product,$product) /var/lib/$product
%attr(750,$product,$product) /var/log/$product
END
    rpmbuild --quiet -bb --define '_rpmdir /srv/rpms' /root/spec
done
createrepo_c --quiet /srv/rpms
printf '[test]\nname=test\nbaseurl=file:///srv/rpms\ngpgcheck=0\n' >/etc/yum.repos.d/test.repo
dnf -qy install "${old#/opt/}"
systemctl daemon-reload
echo redis >&3
