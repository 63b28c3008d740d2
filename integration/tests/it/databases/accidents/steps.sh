# The accidents and the ways back of accidents.rs. They need $engine, which is also the name of the application.
# The file of each engine has `fill`, `dump`, `works` and its own accidents.
here=$(dirname "${BASH_SOURCE[0]}")
plugin=$engine owner=db.$engine options=

# Runs a command line as the application, or as root on the machine: the one that the file `node` names, or else this one.
as_application() { pm run "$engine" -- bash -euc "$1"; }
as_root() { if [ -e node ]; then ssh "$(cat node)" "$1"; else bash -euc "$1"; fi; }

eventually() {
    local deadline=$((SECONDS + 150))
    until "$@" >"$engine.out" 2>&1; do
        if ((SECONDS > deadline)); then cat "$engine.out" >&2 && return 1; fi
        sleep 0.3
    done
}
prints() {
    local output
    output=$("${@:2}") || true
    grep -q -- "$1" <<<"$output" || { echo "no '$1' in: $output" >&2 && false; }
}
field() { pm status "$owner" --format json | python3 -c "import json, sys; print(json.load(sys.stdin)$1)"; }
directory() { echo "data/heart/data/$(field '["id"]')"; }
server_process() { pm status "$owner" --format json | grep -Po '"pid": *\K\d+'; }
crash() { eventually server_process && kill -9 "$(server_process)"; }

deploy() {
    mkdir -p "$engine/site" && echo ready >"$engine/site/index.html"
    cat >"$engine/manifest.yml" <<END
manifest: {format: 1}
application: {name: $engine}
instances: [{name: web, runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}}]
services: [{name: db, plugin: paasmaker.service.$plugin$options}]
END
    # The name may be that of a deleted application.
    pm deploy "$engine" --yes
}

create() {
    deploy
    fill
    dump >"$engine.before"
    [ -s "$engine.before" ]
    pm service backup "$engine" db
    eventually prints 'test restore succeeded' pm service show "$engine" db
}

has_everything() {
    eventually works
    dump | diff "$engine.before" - >&2
    if pm status "$engine" | grep missing >&2; then false; fi
}

# Accidents of all engines.
directory_gone() { eventually rm -r "$(directory)"; }
directory_gone_and_restarted() { directory_gone && crash; }
unable_to_start() {
    damage "$(directory)" && crash
    eventually prints "pm service restore $engine db" pm why "$engine"
}

# Ways back.
backup() { pm service restore "$engine" db --backup 1 --yes; }
undelete() {
    # If the accident prevents a final backup, the last one is kept instead.
    pm delete "$engine" --yes "$@"
    pm app undelete "$engine"
}
undelete_last_backup() { undelete --no-backup; }
advice() {
    eventually prints 'is missing' pm status "$engine"
    prints "pm service restore $engine db" pm cluster status
    command_of_why
}
# While a server without its data restarts, `pm why` has two causes, and advises a restore for each.
command_of_why() {
    # shellcheck disable=SC2046 # runs the advised command
    pm $(pm why "$engine" | grep -m 1 -Po '`pm \Kservice restore [^`]*(?=` restores)') --yes
}
start_empty() {
    eventually prints 'db --empty' pm why "$engine"
    pm service restore "$engine" db --empty --yes
    eventually prints 'state: running' pm why "$engine"
}
backup_that_keeps_the_files() {
    backup
    prints 'swaps them with the live data' pm service show "$engine" db
}
# A file that is no backup must leave the server with its own files.
failed_restore_and_backup() {
    touch "$(directory)/data/own"
    echo 'not a backup;' >"$engine.bad"
    if pm service restore "$engine" db --file "$engine.bad" --yes; then false; fi
    eventually test -e "$(directory)/data/own"
    backup
}

late_secret_reaches_the_bucket() {
    printf %s "$1" | pm env set "$engine" ENCRYPTION_KEY --yes
    touch changed
    local began=$SECONDS
    eventually prints tar find buckets -name '*.tar.age' -newer changed
    ((SECONDS - began < 60))
    # A bucket gives the time of an object in whole seconds, so within one second, a later backup seems older.
    eventually is_later_second "$(date +%s)"
    # The cluster's backup does not know this one.
    pm service backup "$engine" db
}
is_later_second() { (($(date +%s) > $1)); }
new_server() {
    echo "$1" >node
    pm up --minimal "$1" --restore lines --yes 2>&1 | prints 'newer than its code' cat
    as_application "[ \$ENCRYPTION_KEY = $2 ]"
    eventually prints 'All is well' pm cluster status
}

# shellcheck disable=SC1090 # each engine has a file
. "$here/$engine.sh"
