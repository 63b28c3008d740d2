# Takes a PostgreSQL through each way back, for postgres.rs. `judge.sql` says whether it has come back.
#
# A way has two steps. `before_WAY` makes its copy, and may harm the data; `back_by_WAY` is the command that brings the
# data back, into the application `$target`. A protected application would ask for approval, so the point comes last.
ways=(backup old_backup copy archive clone undelete point)
# These ways copy the files of a server. The others load a dump.
is_exact() { [[ $1 =~ ^(archive|clone|point)$ ]]; }

harm='CREATE TABLE public.junk (); ALTER ROLE CURRENT_USER SET default_transaction_read_only = on'

before_backup() { pm service backup postgres db && sql <<<"$harm"; }
back_by_backup() { pm service restore postgres db --yes; }

# Until format 5, a backup was a compressed export. It says nothing about settings.
before_old_backup() { pm service export postgres db | gzip >old.gz && sql <<<'CREATE TABLE public.junk ()'; }
back_by_old_backup() { pm service restore postgres db --file old.gz --yes; }

before_copy() { before_backup; }
back_by_copy() { pm service restore postgres db --into check && pm service restore postgres --swap check --yes; }

before_archive_time() {
    pm service backup postgres db --every 24
    wait_for_archive
    date -u +%FT%T.%3NZ >postgres.time
    sql <<<"$harm"
}
back_by_archive() { archive; }

before_clone() { target=other && engine=other options='' deploy; }
back_by_clone() { pm service clone postgres other --yes; }

before_undelete() { pm delete postgres --yes; }
back_by_undelete() { pm app undelete postgres; }

before_point() {
    # Without an archive, the point would get a backup.
    pm service backup postgres db --every 24
    wait_for_archive
    pm protect postgres --approver laura
    pm service shell postgres db <<<"$harm;" 2>postgres.point
}
back_by_point() { pm protect postgres --restore "$(grep -Po -m 1 -- '--restore \K\d+' postgres.point)" --yes; }

before() {
    echo "the way back: $1" >&2
    target=postgres
    if [ "$1" = archive ]; then before_archive_time; else "before_$1"; fi
}
in_target() { engine=$target owner=db.$target "$@"; }
fill_with() { as_administrator 'psql -qAt -v ON_ERROR_STOP=1 -c "SET ROLE $PGDATABASE" -f -' <"$here/postgres/$1.sql"; }
ask() { as_administrator 'psql -qAt -v ON_ERROR_STOP=1' <<<"$1"; }
is_true() { [ "$(ask "$1")" = t ]; }
is_tested() { pm service backup postgres db && eventually prints "$1" pm service show postgres db; }

# Accepted difference: the constraints that have become NOT VALID.
is_unchanged() { in_target judge | sed 's/ NOT VALID$//' | diff postgres.before - >&2; }

# Takes a way that copies files, and accepts no difference.
comes_back_exactly() {
    judge >postgres.exact
    before "$1"
    "back_by_$1" >postgres.log 2>&1 || { cat postgres.log >&2 && false; }

    if grep 'NOT VALID' postgres.log >&2; then false; fi
    in_target judge | diff postgres.exact - >&2
}

aged_database_comes_back() {
    options='' deploy
    fill_with aged
    eventually is_true 'SELECT starts < now() FROM aged.bookings'
    judge >postgres.before
    is_tested 'test restore succeeded.* 7 constraints become NOT VALID: .*ADD CONSTRAINT current'

    for way in "${ways[@]}"; do
        # Each way meets a check that is valid in the live database, but whose time has passed.
        ask 'UPDATE aged.clock SET day = 1; ALTER TABLE aged.visits VALIDATE CONSTRAINT visits_day_check;
            UPDATE aged.clock SET day = 2'
        if is_exact "$way"; then
            comes_back_exactly "$way"
        else
            before "$way"
            "back_by_$way" >postgres.log 2>&1 || { cat postgres.log >&2 && false; }
            prints 'now NOT VALID.*"visits_day_check"' cat postgres.log
        fi

        is_unchanged
    done
}

# A released `pm` runs this step, and the current one the next.
replaced_data_keeps_the_settings_of_its_role() {
    options='' deploy
    sql <<<"ALTER ROLE CURRENT_USER SET work_mem = '5MB'"
    before backup
    judge >postgres.before
    back_by_backup
    prints '^off|5MB$' sql <<<"SELECT current_setting('transaction_read_only'), current_setting('work_mem')"

    pm service restore postgres db --backup 2 --yes
    is_unchanged
}

broken_database_becomes_a_copy() {
    options='' deploy
    fill_with broken
    is_tested 'test restore failed.* 3 statements failed: .*division by zero'

    for way in "${ways[@]}"; do
        ask 'SET client_min_messages = warning; DROP SCHEMA public CASCADE; CREATE SCHEMA public AUTHORIZATION pg_database_owner'
        fill_with broken
        if is_exact "$way"; then
            comes_back_exactly "$way"
            continue
        fi

        before "$way"
        if "back_by_$way" >postgres.log 2>&1; then false; fi

        prints 'in: CREATE UNIQUE INDEX one_account' cat postgres.log
        prints 'in: REFRESH MATERIALIZED VIEW public.shares' cat postgres.log
        # shellcheck disable=SC2046 # runs the advised command
        pm $(tr -s '\n ' ' ' <postgres.log | grep -Po '`pm \Kservice restore [^`]*(?=` makes it live)' | head -n 1) --yes
        prints '^2|0|$' in_target ask 'SELECT (SELECT count(*) FROM accounts), * FROM teams'

        if [ "$way" = undelete ]; then pm start postgres; fi
        ask 'ALTER ROLE :"DBNAME" RESET default_transaction_read_only'
    done
}

many_tables_come_back() {
    options='' deploy
    fill_with tenants
    judge >postgres.before

    for way in "${ways[@]}"; do
        before "$way"
        "back_by_$way"
        is_unchanged
    done
    is_tested 'test restore succeeded.* 4000 tables'
}

sum_stays_constant_under_writes() {
    options='' deploy
    fill_with transfers

    for way in "${ways[@]}"; do
        local balance
        balance=$(ask 'SELECT balance FROM checking')
        # A swap, a deletion or the statement below ends this session.
        ask 'CALL transfer()' 2>/dev/null &
        eventually is_true "SELECT balance < $balance FROM checking"
        before "$way"
        "back_by_$way"
        ask "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query = 'CALL transfer()'"
        wait

        in_target is_true "SELECT balance < $balance AND balance + (SELECT sum(amount) FROM savings) = 0 FROM checking"
    done
}
