#!/bin/sh
# First process of the engine's namespaces. It runs in the engine's directory, where mod.rs has put the tools.
set -eu

mount -t sysfs sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
for private in /run /var/lib /var/log; do
    mount -t tmpfs tmpfs $private
done
mount --make-rshared /

echo '{}' >daemon.json
dockerd --config-file=daemon.json --host="$DOCKER_HOST" --data-root="$PWD/data" --group=root --iptables=false \
    --userland-proxy=false --exec-opt=native.cgroupdriver=cgroupfs >dockerd.log 2>&1 || echo dockerd >failed &
until docker info >/dev/null 2>&1; do sleep 0.25; done
touch ready
wait
