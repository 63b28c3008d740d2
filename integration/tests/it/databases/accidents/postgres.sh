# PostgreSQL, for steps.sh.
options=', extensions: [earthdistance]'

sql() { as_application 'psql -qAt -v ON_ERROR_STOP=1 "$DATABASE_URL"'; }
# From another database, as the reset tasks of frameworks do it.
outside() { printf '%s\n' '\set own :DBNAME' '\connect postgres' "$1" | sql; }

fill() {
    sql <"$here/postgres.sql"
    # Only the backup knows of this extension from now on.
    sed -i 's/, extensions: [^}]*//' postgres/manifest.yml
    pm deploy postgres --yes
}

# Runs a command line that finds the application's database, as the server's administrator.
as_administrator() {
    as_root "environment=/proc/$(server_process)/environ"'
        eval "$(grep -zE "^(SERVER_PASSWORD|PORT)=" $environment | tr "\0" " ")"
        export PGPASSWORD=$SERVER_PASSWORD PGHOST=127.0.0.1 PGPORT=$PORT PGUSER=paasmaker PGOPTIONS="-c role=none"
        export PGDATABASE=$(psql -Atc "SELECT datname FROM pg_database JOIN pg_roles ON rolname = datname" postgres)
        '"$1"
}

# Accepted differences: the name of the database and its owner, and the random key of each dump.
without_names() { sed -E 's/[a-z]+_db_[0-9]+_[0-9a-z]{4}/OWNER/g; /^\\(un)?restrict/d'; }
judge() { as_administrator 'psql -qAt -v ON_ERROR_STOP=1' <"$here/postgres/judge.sql" | without_names; }
dump() { judge && as_administrator 'pg_dump --create --encoding=UTF8' | without_names; }

works() { [ "$(sql <<<"SET app.tenant = 1; SELECT tenant, hour, current_setting('timezone') FROM notes, hours")" = '1|9|Asia/Tokyo' ]; }

# The application cannot end the session of a backup.
dropped() { eventually outside 'DROP DATABASE :"own" WITH (FORCE)'; }
emptied() { sql <<<'DROP SCHEMA shop CASCADE; ALTER DATABASE :"DBNAME" RESET ALL'; }
changed_password() { sql <<<"ALTER ROLE CURRENT_USER PASSWORD 'another'"; }
locked() { outside 'ALTER DATABASE :"own" SET default_transaction_read_only = on; ALTER DATABASE :"own" ALLOW_CONNECTIONS false'; }
damage() { echo damaged >"$1/data/postgres/PG_VERSION"; }

# After a swap, only the archive of the new data is open.
wait_for_archive() { eventually prints 'any time.* since' pm service show postgres db; }
# Writes a row that only the archive has, and notes the time.
before_archive() {
    pm service backup postgres db --every 24
    wait_for_archive
    sql <<<"INSERT INTO orders (price) VALUES ($RANDOM)"
    dump >postgres.before
    date -u +%FT%T.%3NZ >postgres.time
}
# Also waits until the row has left the server.
before_archive_copy() {
    before_archive
    pm service restore postgres db --to "$(cat postgres.time)" --into "check$RANDOM"
}
archive() { pm service restore postgres db --to "$(cat postgres.time)" --yes; }
archive_is_tested() { eventually prints 'succeeded .*(the archive: ' pm service show postgres db; }

offered_server() {
    options='' deploy
    sql <<<'CREATE TABLE notes AS SELECT 1; ALTER DATABASE :"DBNAME" SET timezone = "Asia/Tokyo"; ALTER ROLE CURRENT_USER SET work_mem = 999'
    pm service backup postgres db
    sql <<<'ALTER TABLE notes ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY'
    if pm service backup postgres db 2>refusal; then false; fi
    prints 'public.notes (row-level security)' cat refusal
    dropped
    backup
    # The restore has not tied the role's setting to the database.
    sql <<<'ALTER ROLE CURRENT_USER SET work_mem = 777'
    prints '^1|Asia/Tokyo|777kB$' sql <<<"SELECT *, current_setting('timezone'), current_setting('work_mem') FROM notes"
}

in_sync() { eventually prints '^standby .* in sync' pm service show postgres db; }
with_standby() {
    options+=', standby: true' deploy
    sql <"$here/postgres.sql"
    in_sync
    pm service backup postgres db
    pm service backup postgres db --every 24
    eventually prints 'any time since' pm service show postgres db
    # The drop is in a later timeline than the base backup.
    pm service move postgres db --yes --to "$(pm service show postgres db | grep -Po 'its standby on node \K\d+')"
    sql <<<'CREATE TABLE moved ()'
    dropped
    advice
    sql <<<'TABLE moved'
    in_sync
    for node in one two; do ssh $node 'echo damaged >/var/lib/paasmaker/heart/data/*/data/postgres/PG_VERSION'; done
    for node in one two; do ssh $node 'pkill -9 -x postgres || true'; done
    backup_that_keeps_the_files
    eventually works
    in_sync
}
