#!/bin/sh
# The install and check_start hooks for a store from Debian packages. An example. Run it as root.
#
#   install-package.sh install RELEASE PACKAGE UNIT             installs the newest version of RELEASE that apt knows
#   install-package.sh check RELEASE PACKAGE CONFIG USER        tries whether that version would start; see check-start.sh
#
# RELEASE is like redis-8.0, and PACKAGE has the server, such as redis-server. Packages of the same source that are installed, such as
# redis-sentinel, get the same version. The systemd unit UNIT is not started, and files in /etc that were changed stay as they are.
#
# apt needs a source for each release, also for the way back.
set -eu
way=$1 release=$2 server=$3
cache=/var/cache/segue
number=${release##*-}

fail() { echo "install-package.sh: $*" >&2; exit 1; }

# Runs a command, and shows its output only if it fails.
quietly() { output=$("$@" 2>&1 </dev/null) || fail "$* failed: $(echo "$output" | tail -n 5)"; }

# Prints the newest version of $number: of 5:7.0.15-1~deb12u5, the part behind the colon counts.
newest() {
    apt-cache madison "$server" | awk -F '|' -v number="$number" '
        { gsub(/ /, "", $2); own = $2; sub(/^[0-9]+:/, "", own); next_one = substr(own, length(number) + 1, 1) }
        index(own, number) == 1 && next_one !~ /[0-9]/ { print $2; exit }'
}

case $server in "${release%-*}"-*) ;; *) fail "$release is not in $server: install it by a hook of your own" ;; esac
version=$(newest)
if [ -z "$version" ]; then
    quietly apt-get -qq update
    version=$(newest)
fi
[ -n "$version" ] || fail "apt knows no $release: add a source for it to /etc/apt/sources.list.d. It knows" \
    "$(apt-cache madison "$server" | awk -F '|' '{ gsub(/ /, "", $2); printf "%s ", $2 }')"

is_installed() { [ "$(dpkg-query -W -f '${db:Status-Status} ${Version}' "$server")" = "installed $version" ]; }
source=$(dpkg-query -W -f '${source:Package}' "$server")
packages=$(dpkg-query -W -f '${source:Package} ${db:Status-Status} ${Package}\n' | sed -n "s/^$source installed //p")
set -- "$4" "${5:-}"

case $way in
install)
    unit=$1
    ! is_installed || exit 0
    # The package would start the store as a master.
    quietly systemctl mask --runtime "$unit"
    trap 'systemctl unmask --runtime --quiet "$unit"' EXIT
    trap 'exit 1' HUP INT TERM
    sentinel_file=/etc/${release%-*}/sentinel.conf
    [ ! -f "$sentinel_file" ] || "$(dirname "$0")/sentinel-file.sh" "$release" "$sentinel_file"
    set --
    for package in $packages; do set -- "$@" "$package=$version"; done
    export DEBIAN_FRONTEND=noninteractive
    quietly apt-get -qq install -y --allow-downgrades --allow-change-held-packages --no-remove --no-install-recommends \
        -o Dpkg::Options::=--force-confold "$@"
    echo "installed:" "$@"
    ;;
check)
    config=$1 user=$2 program=/usr/bin/$server
    if ! is_installed; then
        folder=$cache/$release
        program=$folder/usr/bin/$server
        rm -rf "$folder"
        mkdir -p "$folder"
        cd "$folder"
        for package in $packages; do quietly apt-get -qq -o APT::Sandbox::User=root download "$package=$version"; done
        for file in *.deb; do dpkg-deb -x "$file" . && rm "$file"; done
        if ldd "$program" 2>&1 | grep -q 'not found'; then
            echo "it is not checked whether $release starts: apt installs libraries with it that are not here yet"
            exit 0
        fi
    fi
    cd /
    exec setpriv --reuid "$user" --regid "$user" --init-groups "$(dirname "$0")/check-start.sh" "$release" "$config" "$program"
    ;;
*) fail "expected install or check, got: $way" ;;
esac
