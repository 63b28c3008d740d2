# The steps that read the recorded data of integration/released. They need checks.sh. Those with a bucket also need
# $endpoint, its address in this test.

# Prints the result of a query in an application's database, as one line.
query() { pm service shell "$1" db <<<$'\\set QUIET on\n\\t on \\a\n'"$2" | xargs; }
rows_of() { query "$1" 'SELECT note FROM notes'; }
file_of() { pm run "$1" -- cat /data/files/note | xargs; }

has_code_and_variables() {
    equal "$(pm run shop -- sh -c 'cat site/index.html; printenv GREETING API_KEY' | xargs)" \
        'marker-code-early marker-variable-early marker-secret-early'
}

has_early_data() {
    equal "$(rows_of shop)" marker-row-early
    equal "$(file_of shop)" marker-file-early
}

restore_lines() {
    sed -i "s|^ENDPOINT=.*|ENDPOINT=$endpoint|" lines
    pm up --minimal one --restore lines --yes
}

# No backup has the last row.
lines_restore_the_archive() {
    restore_lines

    has_code_and_variables
    equal "$(rows_of shop)" 'marker-row-early marker-row-backup marker-row-archive'
    equal "$(file_of shop)" 'marker-file-early marker-file-backup'
}

file_restores_the_cluster() {
    pm up --minimal two --restore cluster.tar --yes

    has_code_and_variables
    has_early_data
}

# The data directory has lost the data of both services. It also needs $key and $secret.
bucket_restores_the_services() {
    . ./numbers
    pm cluster bucket s3://backups/cluster --endpoint "$endpoint" --access-key "$key" <<<"$secret"
    pm service restore shop db --backup $((early_db + 1)) --yes
    pm service restore shop files --backup $((early_files + 1)) --yes

    has_code_and_variables
    equal "$(rows_of shop)" 'marker-row-early marker-row-backup'
    equal "$(file_of shop)" 'marker-file-early marker-file-backup'
}

# The row in `bookings` fails its check by now, so the rows must be loaded before the constraints.
early_backups_come_back() {
    . ./numbers
    pm service restore shop db --backup "$early_db" --yes 2>&1 | has 'now NOT VALID'
    pm service restore shop files --backup "$early_files" --yes

    equal "$(query shop 'SELECT count(*) FROM bookings')" 1
    has_early_data
}

diary_has_all_entries() {
    equal "$(rows_of diary)" "$(echo row-{2..7})"
    equal "$(file_of diary)" "$(echo file-{2..7})"
    equal "$(pm run diary -- printenv VARIABLE_{2..7} SECRET_{2..7} | xargs)" "$(echo variable-{2..7} secret-{2..7})"
}

# Backup 1 is that of format 2.
diary_has_all_backups() {
    for format in {2..7}; do
        pm service restore diary db --backup $((format - 1)) --yes
        pm service restore diary files --backup $((format - 1)) --yes
        equal "$(rows_of diary)" "$(seq -s ' ' -f row-%g 2 "$format")"
        equal "$(file_of diary)" "$(seq -s ' ' -f file-%g 2 "$format")"
    done
}
