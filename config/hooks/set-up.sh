#!/bin/sh
# Sets up the sidecar of this host from a folder that `segue init` has written. Run it there as root. It may run again.
#
# The files are copied to /etc/segue, and systemd starts the sidecar. The store is not touched.
#
# `set-up.sh remove` removes all of that again. Run `segue leave` before.
set -eu
cd "$(dirname "$0")"

fail() { echo "set-up.sh: $*" >&2; exit 1; }

[ "$(id -u)" = 0 ] || fail "run this as root"
if [ "${1:-}" = remove ]; then
    systemctl disable --quiet --now segue
    /usr/bin/segue intercept remove --config /etc/segue/segue.toml 2>/dev/null || :    # without [intercept], there are no rules
    cd /
    rm -rf /etc/segue /var/lib/segue /var/cache/segue /etc/systemd/system/segue.service.d/intercept.conf
    rm -f /etc/systemd/system/segue.service /etc/systemd/system/segue-hook@.service /etc/polkit-1/rules.d/50-segue-hooks.rules
    systemctl daemon-reload
    echo "removed, except for the user segue and the program /usr/bin/segue"
    exit
fi
[ -d /run/systemd/system ] || fail "this host has no systemd: start the sidecar yourself, by segue run --config $PWD/segue.toml"
[ -x /usr/bin/segue ] || fail "there is no /usr/bin/segue: install Segue, or copy the program there"
[ ! -d hooks ] || command -v pkcheck >/dev/null || fail "polkit is missing, which lets the sidecar run its hooks: install polkitd"
intercepts=
if grep -q '^\[intercept\]' segue.toml; then
    intercepts=yes
    for tool in nft:nftables ip:iproute2; do
        command -v "${tool%:*}" >/dev/null || fail "${tool%:*} is missing: install ${tool#*:}"
    done
fi

getent passwd segue >/dev/null ||
    useradd --system --user-group --no-create-home --home-dir /var/lib/segue --shell /usr/sbin/nologin segue
install -d /etc/segue /etc/segue/hooks
for file in *; do
    case $file in
    hooks) install hooks/* /etc/segue/hooks ;;
    *.sh) install "$file" /etc/segue ;;
    *) install -m 640 -g segue "$file" /etc/segue ;;
    esac
done

# Writes a sample file, unless the package has it already.
sample() { [ -e "/usr/lib/systemd/system/$1" ] || /usr/bin/segue sample "$1" >"$2"; }
sample segue.service /etc/systemd/system/segue.service
sample segue-hook@.service /etc/systemd/system/segue-hook@.service
install -d /etc/polkit-1/rules.d
/usr/bin/segue sample segue-hooks.rules >/etc/polkit-1/rules.d/50-segue-hooks.rules
if [ -n "$intercepts" ]; then
    install -d /etc/systemd/system/segue.service.d
    /usr/bin/segue sample intercept.conf >/etc/systemd/system/segue.service.d/intercept.conf
fi
systemctl daemon-reload
systemctl enable --quiet segue
systemctl restart segue
echo "the sidecar runs; its log: journalctl -u segue"
