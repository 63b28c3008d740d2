# The steps of patching.rs. They need $mirror and $wheels.
. "${BASH_SOURCE%/*}/../checks.sh"

old=18.4 new=18.6

# A command that hangs fails before the test is killed, so that `diagnose` still runs.
pm() { timeout "${limit:-600}" pm "$@"; }
sql() { pm service shell numbers db <<<"\\t on \\a"$'\n'"$1" | tail -1; }
boot_ids() { for server in "$@"; do ssh "$server" cat /proc/sys/kernel/random/boot_id; done; }

# `eventually TEXT COMMAND…`
eventually() {
    local deadline=$((SECONDS + 300))
    until grep -qF -- "$1" <<<"$("${@:2}" 2>&1 | tee last || true)"; do
        ((SECONDS < deadline)) || { echo "never printed '$1': ${*:2}" && cat last && return 1; }
        sleep 2
    done
}

# The only way in which these steps reboot. In its own PID namespace, a reboot ends nothing but that namespace.
reboot_containers() {
    local server namespace
    for server in one two three; do
        [ "$(ssh $server cat /run/systemd/container)" = systemd-nspawn ] &&
            namespace=$(ssh $server readlink /proc/1/ns/pid) &&
            [ "$namespace" != "$(readlink /proc/self/ns/pid)" ] ||
            { echo "$server is not a container" >&2 && exit 1; }
    done
    pm cluster reboot --ssh one --ssh two --ssh three "$@"
}

# Makes this release the only PostgreSQL that the servers can fetch.
publish() {
    curl -fsS --noproxy '*' -o /dev/null "$mirror/postgresql-$1/noarch/repodata.json"
    for server in one two three; do
        ssh $server "sed -i /^toolchains:/d /etc/paasmaker/paasmaker.yml
            echo 'toolchains: $mirror/postgresql-$1' >>/etc/paasmaker/paasmaker.yml; systemctl restart paasmaker"
        eventually 3 active_nodes
    done
}
active_nodes() { pm node list 2>/dev/null | grep -cw active || true; }

install_cluster() {
    for server in one two three; do tar -C "$wheels" -c . | ssh $server tar -x -C /opt/wheels; done
    pm up --minimal one two three
    publish $old
}

deploy_applications() {
    mkdir -p site numbers/cgi-bin
    echo hello | tee site/index.html >numbers/index.html
    install "${BASH_SOURCE%/*}/disasters/numbers.sh" numbers/cgi-bin/numbers
    echo postgres >numbers/store
    manifest site 2 '[]'
    manifest numbers 1 '[{name: db, plugin: paasmaker.service.postgres}]'
    pm deploy site
    pm deploy numbers
    sql 'show server_version' | has $old
    publish $new
    pm service standby numbers db | has 'is in sync'
}

# `manifest NAME QUANTITY SERVICES`
manifest() {
    cat >"$1/manifest.yml" <<END
manifest: {format: 1}
application: {name: $1}
instances:
  - name: web
    quantity: $2
    hostnames: [$1.test]
    stop: {signal: KILL}
    runtime: {plugin: paasmaker.runtime.shell, version: 1, parameters: {launch_command: sh start}}
services: $3
END
    echo 'exec busybox httpd -f -p "$PORT"' >"$1/start"
}

update_postgres() {
    pm service upgrade numbers db --yes
    sql 'show server_version' | has $new
    eventually 'is in sync' pm service show numbers db
}

reboot_all() {
    boot_ids one two three >boots
    reboot_containers --all --yes --timeout 4m
    boot_ids one two three >>boots
    equal "$(sort -u boots | wc -l)" 6
    pm service show numbers db | has 'is in sync'
    sql 'show server_version' | has $new
}

stored_numbers() { sql "select string_agg(number::text, ' ') from numbers" >stored; }

nothing_reboots_unasked() {
    boot_ids one two three >boots
    reboot_containers | has 'No node reports'
    fails reboot_containers 1 77 --yes | has 77
    fails reboot_containers --all >warning
    has 'cannot ask for confirmation' <warning
    equal "$(grep -c 'will reboot' warning)" 3
    equal "$(boot_ids one two three)" "$(cat boots)"
}

# During this step, the test does not switch servers on again.
stops_at_a_server_that_stays_off() {
    fails reboot_containers 2 3 --yes --timeout 30s >stopped
    has 'then run `pm cluster reboot ' <stopped
    equal "$(grep -c ': rebooting node' stopped)" 1
}

diagnose() {
    set +e
    trap - ERR
    exec 2>&1
    for command in 'cluster status' 'node list' 'job list' audit 'service show numbers db' \
        {status,why,logs}\ {site,numbers,db.numbers}; do
        echo "=== pm $command"
        # shellcheck disable=SC2086 # several words
        limit=15 pm $command 2>&1 | tail -n 100
    done
    for server in one two three; do
        echo "=== $server"
        timeout 15 ssh -F "$PM_SSH_CONFIG" $server 'systemctl list-jobs; systemctl --failed'
    done
    # The journals are read from the disks, because a server may be off.
    for console in *.log; do
        echo "=== $console"
        tail -n 25 "$console"
        journalctl -D "${console%.log}/upper/var/log/journal" -u paasmaker -o short-precise --no-pager -n 400
    done
    cat /proc/loadavg
}
