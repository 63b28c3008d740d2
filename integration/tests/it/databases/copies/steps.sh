# The steps of copies.rs. They need accidents/steps.sh, and use the application `postgres`.
. "$here/postgres/ways.sh"
. "$here/../../checks.sh"

copies() { echo "$(directory)/data/copies"; }
base() { echo "data/heart/copies/$(field '["id"]')/base"; }
now() { date -u +%FT%T.%3NZ; }
# Messages are wrapped.
one_line() { tr -s '\n ' ' '; }

in_copy() { pm service shell postgres "$1" <<<$'\\set QUIET on\n\\t on \\a\n'"$2" | xargs; }
# Usage: copy_field NAME EXPRESSION. Prints an expression of Python, in which `backup` is the copy with that name.
copy_field() {
    pm service show postgres db --format json | python3 -c "import json, sys
print(*($2 for backup in json.load(sys.stdin)['backups'] if (backup.get('copy') or {}).get('name') == '$1'))"
}
directory_of() { echo "$(copies)/new-$(copy_field "$1" 'backup["copy"]["order"]')"; }
delete_copy() { pm service backup postgres db --delete "$(copy_field "$1" 'backup["number"]')" --yes; }
has_no_copies() { equal "$(ls -A "$(copies)")" ''; }
databases() { ask "SELECT string_agg(datname, ' ' ORDER BY datname) FROM pg_database"; }

# Test restores make copies too, so this waits for them.
start_archive() {
    is_tested 'test restore succeeded'
    pm service backup postgres db --every 24
    wait_for_archive
    archive_is_tested
    eventually has_no_copies
}

create_orders() {
    options='' deploy
    sql <<<'CREATE TABLE orders AS SELECT md5(i::text) FROM generate_series(1, 300000) i; VACUUM ANALYZE orders'
}

# Prints an export with another statement.
export_with() { pm service export postgres db | sed "0,/^CREATE TABLE/s//$1;\n&/"; }

create_with_neighbors() {
    create_orders
    ask "CREATE DATABASE reports; CREATE ROLE analyst LOGIN PASSWORD 'for a test'; GRANT SELECT ON orders TO analyst"
    # The statistics quote the hashes of the passwords.
    ask 'ANALYZE pg_authid'
    start_archive
}

copies_leave_the_live_server_alone() {
    local names logged
    names=$(databases)
    logged=$(ask 'SELECT wal_bytes FROM pg_stat_wal')

    pm service restore postgres db --backup 1 --into loaded
    pm service restore postgres db --to "$(now)" --into recovered --format json | has '"backup": null'

    equal "$(databases)" "$names"
    # The rows have 20 MB.
    is_true "SELECT wal_bytes - $logged < 2000000 FROM pg_stat_wal"
}

has_passwords() { grep -rqF 'SCRAM-SHA-256$' "$1"; }

copy_starts_when_it_is_used() {
    local name path
    has_passwords "$(directory)/data/postgres"

    for name in loaded recovered; do
        path=$(directory_of "$name")
        test -e "$path/PG_VERSION"
        test ! -e "$path/postmaster.pid"
        fails has_passwords "$path"

        equal "$(in_copy "$name" 'SELECT count(*) FROM orders')" 300000
        test -e "$path/postmaster.pid"
        equal "$(in_copy "$name" 'SHOW listen_addresses')" ''
        equal "$(in_copy "$name" 'SELECT datname FROM pg_database WHERE datname <> current_database() ORDER BY 1')" \
            'postgres template0 template1'
        in_copy "$name" "INSERT INTO orders VALUES ('only in the copy')"
        equal "$(pm service export postgres "$name" --table orders | grep -c 'only in the copy')" 1
    done
}

copy_has_survived() {
    eventually prints '^300000$' ask 'SELECT count(*) FROM orders'
    for name in loaded recovered; do equal "$(in_copy "$name" 'SELECT count(*) FROM orders')" 300001; done
}

swap_spares_another_database() {
    fails pm service restore postgres --swap loaded --yes | one_line | has 'another database, `reports`'
    equal "$(ask 'SELECT count(*) FROM orders')" 300000
}

is_loading() { compgen -G "$(copies)/new-*.partial/postmaster.pid" && grep 'job abort' abort.log; }

abort_and_delete_free_the_space() {
    # Both copies are running.
    delete_copy loaded
    delete_copy recovered
    eventually has_no_copies

    export_with 'SELECT pg_catalog.pg_sleep(600)' >slow.sql
    pm service restore postgres db --file slow.sql --into slow >abort.log 2>&1 &
    local client=$!
    eventually is_loading
    pm job abort "$(one_line <abort.log | grep -Po 'job abort \K\d+' | sed -n 1p)"

    fails wait "$client"
    eventually has_no_copies
}

roles() { ask "SELECT string_agg(rolname, ' ' ORDER BY rolname) FROM pg_roles"; }

clone_gets_no_role() {
    local own_roles own_databases
    before_clone
    own_roles=$(in_target roles)
    own_databases=$(in_target databases)

    back_by_clone 2>&1 | one_line >clone.log

    fails grep 'as a dump' clone.log
    equal "$(in_target sql <<<'SELECT count(*) FROM orders')" 300000
    equal "$(in_target sql <<<"SELECT count(*) FROM pg_stats WHERE tablename = 'orders'")" 1
    equal "$(in_target roles)" "$own_roles"
    equal "$(in_target databases)" "$own_databases"
}

# A base backup lacks these rows.
clone_gets_unlogged_rows() {
    sql <<<'CREATE UNLOGGED TABLE carts AS SELECT 7'

    pm service clone postgres other --yes

    equal "$(target=other in_target sql <<<'TABLE carts')" 7
}

idle_copy_stops() {
    create_orders
    pm service backup postgres db
    pm service restore postgres db --into check
    in_copy check 'DELETE FROM orders'

    eventually test ! -e "$(directory_of check)/postmaster.pid"

    equal "$(in_copy check 'SELECT count(*) FROM orders')" 0
}

# Adds a number, and notes the time in the file `time-NUMBER`.
write_number() { sql <<<"INSERT INTO numbers VALUES ($1)" && now >"time-$1"; }
live_numbers() { sql <<<'TABLE numbers ORDER BY 1' | xargs; }

write_history() {
    options='' deploy
    sql <<<'CREATE TABLE numbers (number int PRIMARY KEY)'
    start_archive
    for number in 1 2 3 4 5; do write_number "$number"; done
}

# Usage: recover_copy NUMBER ROWS. Replaces the copy `check` with the data from just after that number was written.
recover_copy() {
    if [ -n "$(copy_field check 1)" ]; then delete_copy check; fi
    pm service restore postgres db --to "$(cat "time-$1")" --into check 2>&1 | one_line | tee copy.log >&2
    equal "$(in_copy check 'TABLE numbers ORDER BY 1')" "$2"
}
is_from_base() { test -e "$(directory_of check)/marker"; }

further_copies_use_a_base() {
    local base progress
    base=$(base)

    recover_copy 1 '1'
    test ! -e "$base/progress.json"

    recover_copy 2 '1 2'
    fails grep 'could not use the base' copy.log
    progress=$(cat "$base/progress.json")

    # The file must belong to the server's user.
    cp -p "$base/data/PG_VERSION" "$base/data/marker"
    recover_copy 3 '1 2 3'
    is_from_base
    fails equal "$(cat "$base/progress.json")" "$progress"
    progress=$(cat "$base/progress.json")

    # A base cannot go back.
    recover_copy 1 '1'
    fails is_from_base
    equal "$(cat "$base/progress.json")" "$progress"

    echo damaged >"$base/data/global/pg_control"
    recover_copy 4 '1 2 3 4'
    has 'could not use the base' <copy.log

    recover_copy 5 '1 2 3 4 5'
    test -e "$base/progress.json"
}

times_around_a_swap_are_recovered() {
    pm service restore postgres db --to "$(cat time-2)" --yes | one_line | has 'Restored the archive'
    equal "$(live_numbers)" '1 2'
    wait_for_archive
    write_number 10
    write_number 11

    # The base has the replaced data until now.
    recover_copy 10 '1 2 10'
    recover_copy 4 '1 2 3 4'
    equal "$(live_numbers)" '1 2 10 11'

    pm service restore postgres db --to "$(cat time-5)" --yes
    equal "$(live_numbers)" '1 2 3 4 5'
}

# The second copy may come from a base. The backup is from before the first number.
copies_are_made_and_swapped() {
    recover_copy 1 '1'
    recover_copy 2 '1 2'
    fails grep 'could not use the base' copy.log

    pm service restore postgres --swap check --yes
    equal "$(live_numbers)" '1 2'
    pm service restore postgres db --backup 1 --yes
    equal "$(live_numbers)" ''
}

# It would write 10 GB.
endless_rows='CREATE TABLE public.huge AS SELECT repeat(chr(120), 1000), generate_series(1, 10000000)'

free_mebibytes() { df -m --output=avail data | tail -n 1; }
# Takes small steps, because a copy may be writing too.
fill_until() { while (($(free_mebibytes) > $1)); do head -c 16M /dev/zero >>data/ballast; done; }

fill_during_load() {
    export_with "$endless_rows" >endless.sql
    fails pm service restore postgres db --file endless.sql --into check | one_line | has 'disk space'
}

fill_during_recovery() {
    local pattern client
    pattern="$(copies)/new-*.partial"
    fill_until 360

    pm service restore postgres db --to "$(now)" --into check >recovery.log 2>&1 &
    client=$!
    # The directory exists once the check of the space has passed.
    until compgen -G "$pattern" || ! kill -0 "$client"; do sleep 0.02; done
    fill_until 120

    fails wait "$client"
    one_line <recovery.log | has 'the copy was stopped'
    rm data/ballast
}

fill_in_shell() {
    pm service restore postgres db --backup 1 --into check
    fails pm service shell postgres check <<<"$endless_rows" | has 'connection'
    delete_copy check
}

# Runs each step while the live server gets writes, none of which may fail.
live_writes_survive() {
    local started writer step
    create_orders
    start_archive
    started=$(ask 'SELECT pg_postmaster_start_time()')
    trap 'touch stop' EXIT
    as_administrator 'until [ -e stop ]; do
        psql -qc "INSERT INTO orders SELECT md5(i::text) FROM generate_series(1, 100) i"
        sleep 0.1
    done' >writer.log 2>&1 &
    writer=$!

    for step; do
        echo "the step: $step" >&2
        "$step"
        eventually has_no_copies
    done

    touch stop
    wait "$writer" || { cat writer.log >&2 && false; }
    is_true "SELECT count(*) > 300000 AND pg_postmaster_start_time() = '$started' FROM orders"
}

set_word() { sql <<<"DROP TABLE IF EXISTS words; CREATE TABLE words AS SELECT '$1'"; }
has_word() { equal "$(sql <<<'TABLE words')" "$1"; }
side_databases() { ask "SELECT count(*) FROM pg_database WHERE datname ~ '_(new|old)_[0-9]+\$'"; }

# The released `pm` runs this step. Backup 2 is the replaced data.
make_copies_inside_the_server() {
    options='' deploy
    set_word first
    is_tested 'test restore succeeded'
    set_word replaced
    backup
    pm service restore postgres db --backup 1 --into check
    in_copy check "INSERT INTO words VALUES ('repaired')"
    eventually prints '^2$' side_databases
}

swap_converts_the_copies() {
    eventually prints server-copies pm runtime list
    eventually prints '^first repaired$' in_copy check 'TABLE words ORDER BY 1'

    pm service restore postgres db --backup 2 --yes

    has_word replaced
    equal "$(side_databases)" 0
    test -e "$(directory_of check)/PG_VERSION"
    equal "$(in_copy check 'TABLE words ORDER BY 1')" 'first repaired'
    pm service restore postgres --swap check --yes
    equal "$(sql <<<'TABLE words ORDER BY 1' | xargs)" 'first repaired'
}
