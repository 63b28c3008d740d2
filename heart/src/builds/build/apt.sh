# Installs the Debian packages that the arguments name. Those with a question mark are skipped if they do not exist.
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
mkdir -p /var/lib/apt/lists/partial /var/cache/apt/archives/partial /var/log/apt /run/lock
# shellcheck disable=SC2174 # the parents get the usual mode
mkdir -p -m 1777 /tmp /var/tmp
ln -s /run /var/run

# Packages must not start their services.
rm -f /usr/sbin/policy-rc.d
printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d

apt-get -qq update
for name; do
    shift
    if [ "$name" = "${name%\?}" ] || apt-get -qq --simulate -o APT::Cmd::Pattern-Only=true install "${name%\?}" > /dev/null 2>&1; then
        set -- "$@" "${name%\?}"
    else
        echo "paasmaker: skipping ${name%\?}: this system has no such package"
    fi
done
# This is a copy of the node's list of packages, so it does not matter whether it survives a power cut.
apt-get -q --yes --no-install-recommends --no-remove -o APT::Cmd::Pattern-Only=true -o Dpkg::Use-Pty=0 \
    -o Dpkg::Options::=--force-unsafe-io -o Dpkg::Options::=--force-confold install "$@"
