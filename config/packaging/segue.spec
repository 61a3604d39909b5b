# `cargo release` builds this from the files of the Debian package.
%global __os_install_post %{nil}
%global _build_id_links none
%global _rpmfilename %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm
Name: segue
Version: %{segue_version}
Release: 1
Summary: Rolling upgrades and rollbacks of Redis and Valkey
License: Apache-2.0
AutoReqProv: no
Recommends: iproute, nftables

%description
Segue is a sidecar beside each node of a storage cluster. It translates the
links between releases, upgrades the nodes one by one while they serve, and
can roll them back.

%install
cp -a %{_sourcedir}/usr %{buildroot}
rm -r %{buildroot}/usr/share/lintian
mv %{buildroot}/usr/share/zsh/vendor-completions %{buildroot}/usr/share/zsh/site-functions

%post
getent group segue >/dev/null || groupadd --system segue
getent passwd segue >/dev/null ||
    useradd --system --gid segue --no-create-home --home-dir /var/lib/segue --shell /usr/sbin/nologin segue
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    # The running sidecar starts the new binary, which takes over its sockets.
    if [ "$1" -gt 1 ]; then
        for sidecar in $(systemctl list-units --state=active --plain --no-legend 'segue*.service' |
            grep -oE '^segue(-[0-9]+)?\.service'); do
            systemctl kill --kill-who=main --signal=SIGUSR2 "$sidecar"
        done
    fi
fi

%preun
if [ "$1" = 0 ]; then
    # Without its sidecar, a server would lose its links.
    for config in /etc/segue*/segue.toml; do
        [ ! -e "$config" ] || segue leave --check --config "$config" || exit 1
    done
    if [ -d /run/systemd/system ]; then
        for unit in $(systemctl list-unit-files --plain --no-legend 'segue*' |
            grep -oE '^segue(-[0-9]+)?(\.service|-host\.socket)'); do
            systemctl --quiet disable --now "$unit"
        done
    fi
fi

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload

%files
/usr/bin/segue
/usr/lib/systemd/system/segue*
/usr/share/bash-completion/completions/segue
/usr/share/fish/vendor_completions.d/segue.fish
/usr/share/zsh/site-functions/_segue
/usr/share/man/man1/segue*
%doc /usr/share/doc/segue
