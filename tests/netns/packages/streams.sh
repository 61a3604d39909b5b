#!/bin/sh
# Puts each Redis of the repository that `hosts.sh dnf` has made into a module stream, as RHEL does, enables that of Redis 7, and
# excludes the package from updates.
set -eu
for file in /srv/rpms/*/redis-*.rpm; do
    version=$(rpm -qp --qf '%{VERSION}' "$file")
    cat <<END
---
document: modulemd
version: 2
data:
  name: redis
  stream: "${version%%.*}"
  version: 1
  context: c0ffee42
  arch: $(uname -m)
  summary: A server for tests
  description: A server for tests.
  license: {module: [MIT]}
  artifacts: {rpms: ["redis-0:$version-1.$(uname -m)"]}
...
END
done >/srv/rpms/modules.yaml
createrepo_c --quiet /srv/rpms
dnf -qy clean all
dnf -qy module enable redis:7
echo 'excludepkgs=redis' >>/etc/dnf/dnf.conf
