# Takes MariaDB, Redis, MongoDB or files through each way back, for engines.rs. The engine's `dump` is the judge, and
# its `harm` changes, adds and deletes something. Backup 1 has the data as it must be afterwards.
take() {
    for way; do
        echo "the way back: $way" >&2
        "by_$way"
        has_everything
    done
}

by_backup() {
    harm
    backup
}

by_replaced_data() {
    harm
    pm service backup "$engine" db
    backup
    pm service restore "$engine" db --yes
    pm service restore "$engine" db --backup "$(newest_backup)" --yes
}
newest_backup() {
    pm service show "$engine" db --format json |
        python3 -c 'import json, sys; print(max(backup["number"] for backup in json.load(sys.stdin)["backups"]))'
}

by_download() {
    pm service backup "$engine" db --download 1 >download.gz
    harm
    pm service restore "$engine" db --file download.gz --yes
}

by_copy() {
    harm
    pm service restore "$engine" db --backup 1 --into check
    pm service restore "$engine" --swap check --yes
}

by_export() {
    pm service export "$engine" db >exported
    for _ in once twice; do pm service import "$engine" db --no-backup <exported; done
}

# There and back, so that the data cannot borrow anything from its first database.
by_clone() {
    engine=other deploy
    pm service clone "$engine" other --yes
    harm
    pm service clone other "$engine" --yes
    pm delete other --yes --no-backup
}

by_undelete() { undelete; }

# A protected application would ask for approval, so this way comes last.
by_point() {
    pm service backup "$engine" db --every 24
    pm protect "$engine" --approver laura
    harm >harm.log 2>&1
    pm protect "$engine" --restore "$(grep -Po -m 1 -- '--restore \K\d+' harm.log)" --yes
}

# The engine's `write` keeps an invariant until the file `stop` exists, and `count_writes` says how far it has got.
under_writes() {
    prepare_writes
    write >writer.log 2>&1 &
    local writer=$!
    eventually has_written_since 0

    pm service backup "$engine" db >backup.log
    eventually has_written_since "$(count_writes)"
    touch stop
    wait "$writer"

    pm service restore "$engine" db --yes
    eventually has_written_since 0
    keeps_invariant
}
has_written_since() { (($(count_writes) > $1)); }
# Prints a line again and again, until the file `stop` exists.
repeat() { while [ ! -e stop ]; do echo "$1" && sleep 0.002; done; }
