# The steps of file_packs.rs, on the administrator's computer. They need $tests, $endpoint, $key and $secret.
# `expected/NUMBER` lists the files of each backup that must be exact.

. "$tests/checks.sh"

in_shop() { pm run shop -- bash files.sh /data/files "$@"; }
back_up() { pm service backup shop files --format json | grep -Po '"number": *\K\d+' | sed -n 1p >number; }
# Prints the packs, in the order that the flag of `ls` chooses.
packs() { ls "$1" buckets/backups/cluster/*/default/shop/files/*.backup.zst.age; }
first_size() { stat -c %s "$(sed -n 1p)"; }

# Runs a command until it succeeds. The cluster also makes backups by itself, and refuses another meanwhile.
eventually() {
    local deadline=$((SECONDS + 150))
    until "$@"; do
        ((SECONDS < deadline))
        pause
    done
}

back_up_and_list() {
    eventually back_up
    in_shop list >"expected/$(<number)"
}

delete_backup() {
    pm service backup shop files --delete "$1" --yes
    rm "expected/$1"
}

# Deletes random backups until this many are left.
keep_only() {
    local numbers
    while mapfile -t numbers < <(ls expected) && ((${#numbers[@]} > $1)); do
        delete_backup "${numbers[RANDOM % ${#numbers[@]}]}"
    done
}

download_is_exact() {
    rm -rf download
    mkdir download
    pm service backup shop files --download "$1" | tar xzp -C download
    bash shop/files.sh download list | diff "expected/$1" -
}

shop_is_deployed() {
    mkdir -p shop/site expected
    echo open >shop/site/index.html
    cp "$tests/cluster_up/file_packs/files.sh" shop
    cat >shop/manifest.yml <<'END'
manifest: {format: 1}
application: {name: shop}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}
services:
  - {name: files, plugin: paasmaker.service.filesystem}
END
    pm up --minimal one
    printf '%s\n' "$secret" 'a long passphrase' |
        pm cluster bucket s3://backups/cluster --access-key "$key" --endpoint "$endpoint" --passphrase-stdin >lines
    pm deploy shop
    in_shop fill
}

second_backup_sends_only_the_changes() {
    back_up_and_list
    pm run shop -- sh -c 'cd /data/files; echo changed 1<>folder0/0; mv folder1/0 folder2/4; chmod 600 folder1/1'

    back_up_and_list

    (($(packs -S | first_size) > 3900000))
    (($(packs -t | first_size) < 65536 + 5000))
    every_download_is_exact
}

lost_packs_heal() {
    packs -t | xargs rm
    rm expected/*

    back_up_and_list

    every_download_is_exact
}

# A backup only reads its packs after a test restore has failed, so that test needs time to run.
new_backup_is_readable() {
    sleep 2
    back_up && pm service backup shop files --download "$(<number)" | gzip --test
}

damaged_pack_heals() {
    printf damage | dd of="$(packs -S | sed -n 1p)" bs=1 seek=1000000 conv=notrunc
    fails pm service backup shop files --download "$(<number)" >/dev/null
    rm expected/*

    eventually new_backup_is_readable

    in_shop list >"expected/$(<number)"
    every_download_is_exact
}

files_change_and_backups_are_deleted() {
    RANDOM=$seed
    for ((round = 0; round < count; round++)); do
        in_shop change $((seed * 1000 + round))
        keep_only 2
        back_up_and_list
        download_is_exact "$(<number)"
    done
}

is_uploading() { compgen -G 'buckets/.upload_id-*'; }

# Returns while the pack is being uploaded. If the backup is faster than this check, it returns afterwards.
backup_begins() {
    rm -f buckets/.upload_id-*
    pm run shop -- sh -c 'head -c 60M /dev/urandom >/data/files/ballast'
    timeout 60 pm service backup shop files </dev/null >interrupted.log 2>&1 &
    until is_uploading || ! kill -0 $! 2>/dev/null; do pause; done
}

# The objects of deleted backups are deleted right after the next backup.
expiry_begins() {
    keep_only 2
    in_shop change "$seed"
    in_shop list >listing
    eventually back_up
    mv listing "expected/$(<number)"
}

backups_continue() {
    eventually pm run shop -- rm -f /data/files/ballast
    back_up_and_list
}

every_download_is_exact() {
    for number in expected/*; do download_is_exact "${number#*/}"; done
}

last_backup_follows_that_of_the_cluster() {
    keep_only 3
    eventually pm cluster backup --bucket --skip-services
    in_shop change 0
    in_shop list >last
    eventually back_up
}

lines_restore_the_last_backup() {
    pm up --minimal two --restore lines --yes

    in_shop list | diff last -
}

every_restore_is_exact() {
    for path in expected/*; do
        number=${path#*/}
        pm service restore shop files --backup "$number" --yes
        in_shop list | diff "expected/$number" -
    done
}
