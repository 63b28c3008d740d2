# The steps of buckets.rs, on the administrator's computer. They need $repository, $endpoint, $key and $secret.
# shellcheck disable=SC2154 # the test sets the variables

sql() { pm service shell shop db <<<"$1"; }

# Runs a command until it succeeds, for five minutes at most.
eventually() {
    local deadline=$((SECONDS + 300))
    until "$@"; do
        ((SECONDS < deadline))
        sleep 1
    done
}

has_open_archive() { pm service show shop db | grep 'any time.*since'; }
archive_files() { find buckets/backups -path '*/shop/db/0-*' -type f -printf '%T@ %P\n' | sort -n | cut -d ' ' -f 2; }
has_more_archive_files() { (($(archive_files | wc -l) > $1)); }

shop_has_a_bucket() {
    pm up --minimal one
    mkdir -p shop/site
    echo open >shop/site/index.html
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
    pm deploy shop
    sql "CREATE TABLE notes AS SELECT 'first' AS note"
    printf '%s\n' "$secret" 'a long passphrase' |
        pm cluster bucket s3://backups/cluster --access-key "$key" --endpoint "$endpoint" --passphrase-stdin >lines

    # A schedule starts the archive at once.
    pm service backup shop db --every 24
    eventually has_open_archive
}

two_rows_are_archived_apart() {
    local note count
    for note in before after; do
        count=$(archive_files | wc -l)
        sql "INSERT INTO notes VALUES ('$note')"
        eventually has_more_archive_files "$count"
    done
    pm cluster backup --bucket --skip-services
}

# The original bucket stays complete, so only a reader of the copy finds the gap.
copy_loses_the_last_log() {
    cp -a buckets/backups buckets/second
    rm "buckets/second/$(archive_files | tail -n 1)"
    sed -i 's|s3://backups/|s3://second/|' lines
}

check_finds_the_gap() {
    if pm cluster backup --check lines >out 2>&1; then false; fi
    cat out
    grep 'the archive after .* is missing or damaged' out
    grep -v missing out | grep 'db.*the archive'
}

restore_stops_at_the_gap() {
    pm up --minimal two --restore lines --yes

    sql "SELECT string_agg(note, ' ') FROM notes" | grep 'first before$'
    pm service losses shop | grep 'has a gap'
}

# Runs Python with the key of the bucket's owner.
as_owner() {
    AWS_ENDPOINT_URL=$endpoint AWS_DEFAULT_REGION=us-east-1 AWS_ACCESS_KEY_ID=$key AWS_SECRET_ACCESS_KEY=$secret \
        "$moto/python3" "$@"
}

# Prints a script of the guide by its number.
guide_script() {
    awk -v wanted="$1" '/^```$/ { inside = 0 } inside && count == wanted; /^```python/ { inside = 1; count++ }' \
        "$repository/docs/operations/ransomware.md"
}

bucket_is_locked() {
    guide_script 1 >lock.py
    as_owner lock.py backups
}

large_file_is_backed_up() {
    pm run shop -- sh -c 'head -c 3M /dev/urandom >/data/files/large; md5sum /data/files/large' >sum
    pm service backup shop files
    pm cluster backup --bucket
    pm cluster backup --check lines
}

attacker_ruins_the_bucket() {
    # The versions of objects only have whole seconds.
    date -u +%FT%TZ -d '1 second' >before-attack
    eventually is_later_than "$(($(date +%s) + 2))"
    as_owner - <<'END'
import boto3
s3 = boto3.client("s3")
for number, item in enumerate(s3.list_objects_v2(Bucket="backups")["Contents"]):
    if number % 2:
        s3.delete_object(Bucket="backups", Key=item["Key"])
    else:
        s3.put_object(Bucket="backups", Key=item["Key"], Body=b"pay", ChecksumAlgorithm="SHA256")
END
    if pm cluster backup --check lines; then false; fi
}

is_later_than() { (($(date +%s) > $1)); }

guide_brings_everything_back() {
    guide_script 2 >rewind.py
    as_owner lock.py rescued
    as_owner rewind.py backups rescued "$(cat before-attack)"
    sed -i 's|s3://backups/|s3://rescued/|' lines

    pm cluster backup --check lines
    pm up --minimal two --restore lines --yes

    sql 'SELECT note FROM notes' | grep first
    pm run shop -- md5sum /data/files/large | cmp - sum
}

status_has() {
    pm cluster status >status || true
    grep -- "$1" status
}
status_lacks() { ! status_has "$1"; }

both_are_reported() {
    sql "INSERT INTO notes VALUES ('more')"
    # A base backup that falls into the fault repeats its requests for longer than a stall takes.
    status_has "Could not archive.*\($words\|no progress\)" && status_has "backup of the cluster failed.*$words"
}

fault_is_reported() {
    echo "$fault" >buckets/fault
    SECONDS=0
    pm env set shop GREETING=changed
    trap 'cat status' EXIT
    eventually both_are_reported
    ((SECONDS < 300))
    echo "reported after $SECONDS s" >durations
    grep bucket status >>durations
}

cluster_heals() {
    rm buckets/fault
    SECONDS=0
    eventually status_lacks "Could not archive\|backup of the cluster.*$words"
    echo "healed after $SECONDS s" >>durations

    # A scheduled backup that fell into the fault is only repeated after an hour.
    pm service backup shop db
    eventually status_lacks "$words"
    pm cluster backup --check lines
}
