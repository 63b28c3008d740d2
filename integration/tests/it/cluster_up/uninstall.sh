# The steps of installing and uninstalling, on the administrator's computer.

# Prints a server's files, units, rules of the firewall, settings of the kernel, interfaces and processes of ours.
traces() {
    ssh "$1" 'find /etc /usr/local /var/lib /var/cache /var/tmp /root /opt /srv /tmp \
            \( -path /var/lib/systemd -o -name hsperfdata_root \) -prune -o -print | sort
        systemctl list-unit-files --no-legend | sort; nft list ruleset; ls /sys/class/net
        grep -r . /proc/sys/net/ipv4/ip_forward /proc/sys/net/ipv?/conf/*/{forwarding,accept_r*} | sort
        grep -ls "^/usr/local/bin/p[m]" /proc/*/cmdline; true'
}

# Runs a command that must fail with these words.
refused() {
    if "${@:2}" >out 2>&1; then cat out; false; fi
    grep -- "$1" out
}

install_over_a_bad_connection() {
    # Like Docker's, this firewall needs exceptions.
    ssh two nft 'add table inet other \; add chain inet other forward { type filter hook forward priority 0\; policy drop\; }'
    # The servers inherit this from the machine that runs the test.
    for server in one two; do ssh $server 'echo 0 >/proc/sys/net/ipv4/ip_forward'; done
    ssh two mkdir -p /etc/postgresql-common/createcluster.d
    traces one >one.before
    traces two >two.before
    printf '%s\n' '#!/bin/bash' "mkdir $PWD/answered 2>/dev/null || exit 255" 'exec /usr/bin/ssh "$@"' >bin/ssh
    chmod +x bin/ssh
    refused 'run the same command again' pm up --minimal one two
    printf '%s\n' '#!/bin/bash' "echo >>$PWD/calls; case \$(wc -l <$PWD/calls) in 2 | 12 | 26) exit 255 ;; esac" 'exec /usr/bin/ssh "$@"' >bin/ssh
    chmod +x bin/ssh
    pm up --minimal one two 2>&1 | tee out
    rm bin/ssh
    # Without --minimal, the installation of PostgreSQL writes this.
    ssh two 'echo create_main_cluster = false >/etc/postgresql-common/createcluster.d/paasmaker.conf'
    grep -q 'notice: trying again' out
    pm deploy notes
    pm run notes -- sh -c 'echo remember >/data/files/note'
    ssh two nft list ruleset | grep pm-veth | grep accept
}

needed_node_is_refused() {
    refused 'still needs node 2' pm cluster uninstall two --yes
    $(grep -o 'pm node drain 2' out) --yes
    refused 'still needs node 1' pm cluster uninstall one --yes
    refused 'cannot ask for confirmation' pm cluster uninstall two
    refused 'not to another' pm cluster uninstall two --delete-data another
    refused 'cannot be used with' pm cluster uninstall two --yes --delete-data another
}

drained_node_is_uninstalled() {
    (pm cluster status || true) | awk '$1 == "cluster" { print $2 }' >name
    pm cluster uninstall two --delete-data "$(cat name)"
    traces two | diff two.before -
    [ "$(pm node list --format json | grep -c '"description"')" = 1 ]
}

data_stays_and_comes_back() {
    pm cluster uninstall one --yes | grep '/var/lib/paasmaker, with all data'
    traces one | grep -v '^/var/lib/paasmaker/\|^/etc/paasmaker' | diff one.before -
    pm up --minimal one
    until pm run notes -- cat /data/files/note | grep remember; do sleep 0.2; done
}

older_server_keeps_what_is_unknown() {
    ssh one rm /etc/paasmaker/changes.json
    pm cluster uninstall one --delete-data "$(cat name)" | tee out
    grep '/etc/paasmaker, with the settings' out
    ssh one "$(grep -o 'echo 0 >[a-z0-9/_]*' out)"
    traces one | grep -v '^/etc/paasmaker' | diff one.before -
}
