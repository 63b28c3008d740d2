# The steps of toolchains.rs. $PM is the program, and $HOST the hostname of an application called NAME.
. "${BASH_SOURCE%/*}/../checks.sh"

pm() { "$PM" "$@" 2>&1; }
visit() { curl -fsS --noproxy '*' -H "Host: ${HOST/NAME/$1}" "http://$ROUTER/"; }
sql() { "$PM" service shell "$1" db <<<"\\t on \\a"$'\n'"$2" | tail -1; }

node_project() {
    mkdir -p "$1"
    echo 'require("http").createServer((_, out) => out.end(process.version)).listen(process.env.PORT)' >"$1/main.js"
    echo "{\"name\": \"$1\", \"scripts\": {\"start\": \"node main.js\"}${2:-}}" >"$1/package.json"
}

# D4, X3
lock_file_raises_node() {
    node_project shop
    echo '{"lockfileVersion": 3, "packages": {"": {}, "node_modules/kit": {"engines": {"node": "^22.12"}}}}' >shop/package-lock.json
    pm deploy --dry-run shop | grep -E 'package-lock.json: Node.js 22\.[0-9]+\.[0-9]+, for '
    rm shop/package-lock.json
    echo 22.11.0 >shop/.nvmrc
    pm deploy shop | has 'using Node.js 22.11.0 for `22.11.0`'
    equal "$(visit shop)" v22.11.0
    pm deploy --dry-run shop | fails grep 'runtime`: changed'
    fails pm run shop -- touch /run/paasmaker/tools/node-22.11.0/bin/planted | has 'Read-only file system'
}

# X5: npm refuses every command in such a project.
pnpm_project_starts() {
    node_project blog ', "devEngines": {"packageManager": {"name": "pnpm", "version": "^10", "onFail": "error"}}'
    cp shop/.nvmrc blog
    pm deploy blog | has '`web` runs `pnpm run start`'
    equal "$(visit blog)" v22.11.0
    equal "$(find "$DATA" -path '*/tree/bin/node' | wc -l)" 1
}

versions_stay() {
    echo 22 >shop/.nvmrc
    pm deploy shop --verbose | has 'Node.js 22.11.0, as in the current release'
    pm set shop limits.memory=500M
    pm env set shop COLOR=red
    pm keep shop uploads --yes
    pm workspace create live
    pm app publish shop --to live --code-only --yes
    equal "$(visit shop) $(pm --workspace live run shop -- node --version)" 'v22.11.0 v22.11.0'
}

update_takes_the_newest_patch() {
    until pm status shop | grep 'Node.js 22.11.0: 22.* is available; `pm deploy --update-tools shop` updates it'; do pause; done
    pm status blog | fails grep available
    { pm cluster status || true; } | grep -x '  pm deploy --update-tools shop'
    until curl -fsS --noproxy '*' "$API/metrics" | grep '^pm_pacemaker_outdated [1-9]'; do pause; done
    pm deploy --update-tools shop
    visit shop | grep -E '^v22\.[2-9][0-9]\.'
}

everything_works_offline() {
    pm rollback shop --yes
    pm restart shop
    equal "$(visit shop)" v22.11.0
    pm app delete blog --yes
    pm app undelete blog
    equal "$(visit blog)" v22.11.0
    node_project wiki ', "engines": {"node": "22.x"}'
    pm deploy wiki | has 'one that the cluster has is used'
    visit wiki | grep -E '^v22\.[2-9][0-9]\.'
}

deploy_with_toolchain() {
    node_project shop
    echo 22.11.0 >shop/.nvmrc
    pm deploy shop
}

toolchain_restarts_builds_and_rolls_back() {
    until visit shop; do pause; done
    pm restart shop
    equal "$(visit shop)" v22.11.0
    sed -i 's/process.version/& + "!"/' shop/main.js
    pm deploy shop
    equal "$(visit shop)" 'v22.11.0!'
    pm rollback shop --yes
    equal "$(visit shop)" v22.11.0
}

python_manifest() {
    mkdir -p "$1"
    echo "{manifest: {format: 1}, application: {name: $1${3:-}}, instances: [{name: web, runtime:
      {plugin: paasmaker.runtime.python, version: '$2', parameters: {launch_command: 'python -m http.server %(port)d'}}}]${4:-}}" >"$1/manifest.yml"
}
python_of() { pm run "$1" -- python -c 'import sys; print(sys.prefix)'; }

manifest_uses_the_node_first() {
    python_manifest shop 3
    pm deploy shop
    pm status shop | grep -E '^tool +Python 3.* of the nodes'
    python_of shop | fails grep /run/paasmaker/tools
}

move_to_a_toolchain() {
    pm deploy --update-tools shop | has 'using Python 3.'
    pm deploy shop
    python_of shop | has /run/paasmaker/tools/python-3.
}

unknown_version_is_refused() {
    python_manifest shop 3 ', tools: {ruby: "2.99"}'
    fails pm deploy shop | has 'could not fetch Ruby `2.99`: there is no such version; there are '
    visit shop | has manifest.yml
}

new_application_falls_back() {
    node_project blog
    # A supported Node.js of this machine is chosen without a notice, and an older one only as a fallback.
    pm deploy blog
    pm status blog | grep -E '^tool +Node.js .* of the nodes'
    visit blog | has v
    with_database shop ', extensions: [citext]'
    pm deploy shop | has '`pm service upgrade shop db --to 18` tries again'
    equal "$(sql shop 'select 6 * 7')" 42
    node_project wiki ', "engines": {"node": "14"}'
    fails pm deploy wiki | has '`toolchains` in paasmaker.yml names a mirror'
}

with_database() { python_manifest "$1" 3 '' ", services: [{name: db, plugin: paasmaker.service.postgres${2:-}}]"; }
major_of() { sql "$1" 'show server_version' | cut -d . -f 1; }

database_in_its_version() {
    with_database shop ', version: 16, extensions: [vector]'
    pm deploy shop | has 'the programs of its server `db.shop` are being downloaded'
    equal "$(major_of shop)" 16
    sql shop "create table items (name text primary key, place vector(2)); insert into items values ('tea', '[1,2]')"
    pm status db.shop | has 'PostgreSQL 16.'
    pm service backup shop db
    sql shop 'delete from items'
    pm service restore shop db --yes
    equal "$(sql shop 'select name from items')" tea
    pm service export shop db | has 'Dumped by pg_dump version 16.'
    # F10
    pm service export shop | has 'Dumped by pg_dump version 16.'
    echo '\! psql --version' | pm service shell shop | has '(PostgreSQL) 16.'
}

version_is_shown_and_chosen() {
    fails pm service create shop redis --version 16 | has 'Only a managed PostgreSQL'
    pm service create shop other --plugin postgres --version 16
    equal "$(pm service show shop | grep -c '^version  PostgreSQL')" 2
    pm service upgrade shop other --to 16 --yes
    pm service show shop other | has 'version  PostgreSQL 16.'
    with_database shop ', version: 17, extensions: [vector]'
    pm deploy shop | has 'pm service upgrade shop db --to 17'
}

# Runs statements in the server of `shop`, as its administrator.
administer() (
    server=$("$PM" status db.shop --format json | grep -Po '"pid": *\K\d+')
    eval "$(grep -zE '^(SERVER_PASSWORD|PORT)=' "/proc/$server/environ" | tr '\0' ' ')"
    PGPASSWORD=$SERVER_PASSWORD psql -h 127.0.0.1 -p "$PORT" -U paasmaker -qAt -v ON_ERROR_STOP=1 postgres <<<"$1"
)
memberships() {
    administer "select roleid::regrole, admin_option, inherit_option, set_option from pg_auth_members
        where member = 'analyst'::regrole"
}

# The copy is made from the server's files, in which `analyst` is still a member of `writers`.
copy_before_the_upgrade() {
    administer 'create role readers; create role writers; create role analyst in role writers'
    pm service backup shop db --every 1d
    until pm service show shop db | grep 'any time.* since'; do pause; done
    pm service restore shop db --to "$(date -u +%FT%T.%3NZ)" --into before
    administer 'revoke writers from analyst; grant readers to analyst with inherit false, set false'
}

copy_is_swapped_in_after_an_upgrade() {
    pm service upgrade shop db --to 18 --yes
    # Version 16 has neither this role nor this setting.
    administer "grant pg_maintain to readers; alter role readers set transaction_timeout = '1h'"
    sql shop 'delete from items'
    pm service restore shop --swap before --yes
    equal "$(major_of shop) $(sql shop 'select name from items')" '18 tea'
    equal "$(memberships)" 'readers|f|f|f'
}

upgrade_and_undo() {
    fails pm service upgrade shop db --to 15 --yes | has 'can only get PostgreSQL 16 or later'
    fails pm service upgrade shop db --to 77 --yes | has 'there is no such version'
    equal "$(major_of shop)" 16
    pm service upgrade shop db --to 18 --yes | has 'now runs PostgreSQL 18'
    equal "$(major_of shop) $(sql shop "select name from items order by place <-> '[0,0]'")" '18 tea'
    pm service upgrade shop db --undo --yes
    pm service export shop db | has 'Dumped by pg_dump version 16.'
    pm service upgrade shop db --undo --yes
    pm service export shop db | has 'Dumped by pg_dump version 18.'
}

# The rounds of the archive are so short here that a restart of the server is reported, until the next round.
becomes_well() {
    until pm cluster status >status; do
        tail -n +7 status | tee -a /dev/stderr | fails grep 'no longer installed'
        pause
    done
}

minor_update() {
    pm service upgrade shop db --yes | has 'runs the newest minor release'
    equal "$(major_of shop) $(sql shop 'select name from items')" '18 tea'
    # Release 1 is still assigned, and has no toolchain for this data.
    becomes_well
    pm service upgrade shop db --undo --yes
    equal "$(major_of shop)" 16
    becomes_well
}

recover_a_moment() {
    with_database blog ', version: 18'
    pm deploy blog
    sql blog "create table notes (text text); insert into notes values ('a'), ('B')"
    equal "$(sql blog "select string_agg(text, '' order by text) from notes")" aB
    pm service backup blog db --every 1d
    until pm service show blog | grep 'takes any time'; do pause; done
    moment=$(date -u -d '+1 second' +%FT%TZ)
    until [[ $(date -u +%FT%TZ) > $moment ]]; do pause; done
    sql blog 'delete from notes'
    until pm service restore blog db --to "$moment" --yes; do pause; done
    equal "$(sql blog 'select count(*) from notes')" 2
}

database_of_the_node() {
    with_database shop
    pm deploy shop
    pm status db.shop | fails grep ^tool
    sql shop "create table notes (text text primary key); insert into notes values ('a'), ('B')"
    fails pm service upgrade shop db --to 15 --yes | has 'can only get PostgreSQL 17 or later'
    pm service upgrade shop db --to 18 --yes
    equal "$(major_of shop) $(sql shop "select string_agg(text, '' order by text) from notes")" '18 aB'
}

postgis_is_added() {
    with_database shop ', extensions: [postgis]'
    pm deploy shop | has 'is getting a toolchain with the extensions'
    equal "$(sql shop 'select st_distance(st_point(0, 0), st_point(3, 4))')" 5
}
