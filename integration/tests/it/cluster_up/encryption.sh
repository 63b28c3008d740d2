# The steps of encryption.rs, on the administrator's computer. They need $repository, $endpoint, $key and $secret.

passphrase='a "long" passphrase'
bucket=buckets/backups/cluster

sql() { pm service shell shop db <<<"$1"; }
file_text() { pm run shop -- cat /data/files/note; }
back_up_files() { pm service backup shop files --format json | grep -Po '"number": *\K\d+' | sed -n 1p; }

# Writes a marker into the code, a variable, a row and a file.
write_markers() {
    echo "marker-code-$1" >shop/site/index.html
    pm deploy shop
    pm env set shop "GREETING=marker-variable-$1"
    sql "CREATE TABLE IF NOT EXISTS notes (note text); INSERT INTO notes VALUES ('marker-row-$1')"
    pm run shop -- sh -c "echo marker-file-$1 >>/data/files/note"
}

# Prints the objects that have a marker, as they are or after decompression.
marked_objects() {
    find "$bucket" -type f | while read -r object; do
        { cat "$object" && gzip -dc "$object" || zstd -dc "$object" || true; } >content 2>/dev/null
        if grep -qaE "marker-(code|variable|row|file)-$1" content; then echo "$object"; fi
    done
}

# Runs a command until it succeeds.
eventually() {
    local deadline=$((SECONDS + 150))
    until "$@"; do
        ((SECONDS < deadline))
        sleep 0.2
    done
}

write_project() {
    mkdir -p shop/site
    cat >shop/manifest.yml <<'END'
manifest: {format: 1}
application: {name: shop}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}
services:
  - {name: db, plugin: paasmaker.service.postgres}
  - {name: files, plugin: paasmaker.service.filesystem}
END
}

shop_is_deployed() {
    write_project
    write_markers early
}

bucket_is_chosen() {
    printf '%s\n' "$secret" "$passphrase" |
        pm cluster bucket s3://backups/cluster --access-key "$key" --endpoint "$endpoint" --passphrase-stdin >lines
}

has_archive() { find "$bucket" -name '0-*.age' | grep .; }

day_passes() {
    write_markers late
    # A schedule starts the archive at once.
    pm service backup shop db --every 24
    eventually has_archive
    pm cluster backup --bucket
}

bucket_has_no_marker() {
    marked_objects '' | tee marked
    [ ! -s marked ]
    pm cluster backup --check lines | tee out
    pm cluster status >>out || true
    if grep -E 'not encrypted|stay readable' out; then false; fi
}

# Runs the commands of the manual. `age` only reads a passphrase from a terminal.
rescue() {
    cp "$(ls -t "$bucket"/clusters/*/keys/*.age | sed q)" key.age
    cp "$(ls -t "$bucket"/*/default/"$1"/*.backup.gz.age | sed q)" backup.gz.age
    grep '^age ' "$repository/docs/operations/encryption.md" >rescue.sh
    rm -f key.txt backup
    script -qec 'bash -eo pipefail rescue.sh' /dev/null <<<"$passphrase"
}

# Runs the script of the manual for the newest backup of files, with the key that `rescue` has opened.
rescue_files() {
    local manual=$repository/docs/operations/encryption.md newest
    newest=$(ls -t "$bucket"/*/default/shop/files/*.backup.zst.age | sed q)
    cp -r "$(dirname "$newest")" folder
    cp key.txt folder
    sed -n '/^```python/,/^```$/{/^```/!p}' "$manual" >folder/unpack.py
    sed -n '/^for object /,/^python3 /p' "$manual" |
        sed "s/NAME.backup.zst/$(basename "$newest" .age)/" >folder/rescue.sh
    (cd folder && bash -eo pipefail rescue.sh)
    # This pack has only the last block of `numbers`, so the script has needed an earlier pack.
    (($(zstd -dc "folder/$(basename "$newest" .age)" | wc -c) < 100000))
}

age_reads_the_backups() {
    pm run shop -- sh -c 'cd /data/files; seq 500000 >numbers; ln -s note link; mkdir -m 750 empty'
    back_up_files
    pm run shop -- sh -c 'echo 500001 >>/data/files/numbers'
    back_up_files

    rescue shop/db
    rescue_files

    grep marker-file-late folder/restored/link
    seq 500001 | cmp - folder/restored/numbers
    [ "$(stat -c %a folder/restored/empty)" = 750 ]

    { echo 'DROP TABLE notes;' && cat backup; } | pm service shell shop db
    sql 'SELECT note FROM notes' | grep marker-row-late

    age --decrypt --identity key.txt "$(ls "$bucket"/clusters/*/*.tar.age | tail -n 1)" >cluster.tar
    pm cluster backup --check cluster.tar <<<"$passphrase"
}

changed_backup_replaces_nothing() {
    number=$(back_up_files)
    newest=$(ls -t "$bucket"/*/default/shop/files/*.backup.zst.age | sed q)
    cp "$newest" intact
    printf damage | dd of="$newest" bs=1 seek=$(($(stat -c %s "$newest") - 30)) conv=notrunc
    pm run shop -- sh -c 'echo unsaved >>/data/files/note'

    if pm service restore shop files --backup "$number" --yes >out 2>&1; then false; fi

    grep 'changed or damaged' out
    file_text | grep unsaved
    cat intact >"$newest"
}

old_lines_work_until_the_new_ones_are_checked() {
    find "$bucket" -path '*/packages/*' -type f -exec sha256sum {} + >packages
    pm cluster backup --bucket --new-passphrase --skip-services <<<'another passphrase'
    sha256sum --check packages
    mv lines old-lines
    sed 's/^PASSPHRASE=.*/PASSPHRASE="another passphrase"/' old-lines >lines

    pm cluster backup --check old-lines | grep 'has another passphrase'
    pm cluster backup --check lines | grep 'deleted the keys of earlier passphrases'

    if pm up --minimal two --restore old-lines --yes 2>out; then false; fi
    grep 'passphrase is wrong' out
}

# The functions of a MariaDB are compressed separately, before the rest of its backup.
age_reads_a_mariadb_with_the_new_passphrase() {
    cp -r shop blog
    sed -i 's/name: shop/name: blog/; s/service.postgres/service.mysql/; /service.filesystem/d' blog/manifest.yml
    pm deploy blog
    pm service shell blog db <<<"CREATE TABLE notes AS SELECT 'marker-row' AS note;
        CREATE FUNCTION with_suffix(note text) RETURNS text DETERMINISTIC RETURN CONCAT(note, '-mariadb');"
    pm service backup blog db

    passphrase='another passphrase' rescue blog/db

    { echo 'DROP TABLE notes; DROP FUNCTION with_suffix;' && cat backup; } | pm service shell blog db
    pm service shell blog db <<<'SELECT with_suffix(note) FROM notes;' | grep marker-row-mariadb

    # The server is lost next. Its last saved state could be from the middle of this first deployment.
    pm cluster backup --bucket --skip-services
}

lines_restore_everything() {
    pm up --minimal two --restore lines --yes

    pm run shop -- cat site/index.html | grep marker-code-late
    pm run shop -- printenv GREETING | grep marker-variable-late
    sql 'SELECT note FROM notes' | grep marker-row-late
    file_text | grep marker-file-late
}

# The new passphrase is not the passphrase of the saved lines.
encryption_is_turned_on_as_advised() {
    eventually is_advised 'code and data. `pm cluster backup --encrypt` turns'
    if pm cluster backup --encrypt <<<'another passphrase' 2>out; then return 1; fi
    grep -F 'add `--new-passphrase`' out
    pm cluster backup --encrypt --new-passphrase <<<'another passphrase'
    is_advised 'stay readable in the bucket until about'
}

is_advised() {
    pm cluster status >out || true
    grep -F "$1" out
}

only_old_objects_have_markers() {
    marked_objects early | grep -v '\.age$'
    marked_objects late | tee marked
    [ ! -s marked ]
}
