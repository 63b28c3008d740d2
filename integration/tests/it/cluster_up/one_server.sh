# The steps of disasters/one_server.rs, on the administrator's computer. They need $api, $endpoint, $key and $secret.

# Runs a command that must report problems, and keeps its output in `out`.
has_problems() {
    local status=0
    "$@" >out 2>&1 || status=$?
    cat out
    [ $status = 3 ]
}

packages() { echo buckets/backups/cluster/clusters/*/packages; }

risk_is_reported_until_accepted() {
    pm what-if lose 1 | tee out
    if grep 'pm node remove' out; then false; fi
    has_problems pm cluster status
    grep -q 'only on node 1, and has no backup' out
    # shellcheck disable=SC2091 # runs the advised command
    $(grep -o 'pm cluster backup --accept-risk' out)
    pm cluster status | grep 'All is well'
    pm cluster backup --accept-risk no
}

one_step_protects_everything() {
    has_problems pm cluster status
    advised=$(grep -o 'pm cluster bucket s3://BUCKET --access-key NAME' out | sed "s|BUCKET|backups/cluster|; s|NAME|$key|; q")
    # Without a passphrase, it only chooses the bucket.
    echo "$secret" | $advised --endpoint "$endpoint" >out 2>&1
    grep 'pm cluster backup --every 1d' out
    # K10
    grep 'passphrase as a second line' out
    has_problems pm cluster status
    printf '%s\n' "$secret" 'a "long" passphrase' | $advised --endpoint "$endpoint" >lines
    grep 'New ones are encrypted' lines
    if echo 'another passphrase' | pm cluster backup --every 1d 2>out; then false; fi
    grep 'already has a passphrase' out
    pm cluster status | grep 'All is well'
    pm what-if lose 1 | grep 'pm up USER@HOST --restore'
    HOME=/nowhere pm cluster backup --check <lines | tee out
    for row in 'plain  *db' 'files  *kept' 'redis  *db'; do grep -E "^$row +(backup|the archive).* ago" out; done
}

only_new_packages_are_uploaded() {
    ls -i --full-time "$(packages)" >before
    pm cluster backup --bucket --skip-services
    ls -i --full-time "$(packages)" >after
    [ -s before ] && [ -z "$(comm -23 <(sort before) <(sort after))" ]
    # The archive has no packages.
    newest=$(ls buckets/backups/cluster/clusters/*/*.tar.age | tail -n 1)
    pm cluster backup --check lines --save whole.tar
    (($(stat -c %s "$newest") + $(cat "$(packages)"/* | wc -c) / 2 < $(stat -c %s whole.tar)))
}

damage_is_found_and_repaired() {
    printf damage 1<>"$(packages)/$(ls "$(packages)" | sed q)"
    has_problems pm cluster backup --check lines
    grep -q '1 packages are missing or damaged' out
    if pm cluster backup --bucket --skip-services; then false; fi
    has_problems pm cluster status
    # shellcheck disable=SC2091 # runs the advised command
    $(grep -o 'pm cluster backup --bucket' out)
    pm cluster backup --check lines

    newest=$(ls -t buckets/backups/cluster/*/default/redis/db/* | sed q)
    cp "$newest" intact && printf damage 1<>"$newest"
    has_problems pm cluster backup --check lines
    grep 'of `db` of `redis` is missing or damaged' out
    cat intact >"$newest"
    if sed 's/^PASSPHRASE=.*/PASSPHRASE=another/' lines | pm cluster backup --check 2>out; then false; fi
    grep 'passphrase is wrong' out
}

# The schedule does not wait for its next day.
new_application_is_backed_up() {
    # Its two releases share a large part.
    mkdir late && head -c 2M /dev/urandom >late/large
    echo early >late/index.html && pm deploy late
    echo late >late/index.html && pm deploy late
    until pm cluster backup --check lines | grep -q '^late '; do sleep 0.2; done
}

one_file_can_be_had() {
    pm cluster backup --check lines --save whole.tar
    tar tf whole.tar | grep packages/
    echo 'a "long" passphrase' | pm cluster backup --check whole.tar
}

send_form() {
    curl -fsSk --noproxy '*' -H 'Sec-Fetch-Site: same-origin' -d "$2&password=four+green+words" "https://$api/$1"
}

needs_approval() {
    if "$@" 2>out; then false; fi
    cat out
    number=$(grep -Po 'https://\S*/approvals/\K\d+' out)
}

another_bucket_needs_two_approvals() {
    pm domain cert authority cluster
    until pm domain cert list | grep 'paasmaker\.'; do sleep 0.2; done
    invitation=$(pm user invite laura | grep -Po '/invitation#\K\S+')
    send_form invitation "invitation=$invitation&again=four+green+words"
    pm protect files --approver laura
    printf '%s\n' "$secret" 'a "long" passphrase' >answers
    change="pm cluster bucket s3://backups/other --access-key $key --endpoint $endpoint --passphrase-stdin"
    for _ in bucket schedule; do
        needs_approval $change <answers
        send_form "approvals/$number" 'name=laura&code='
    done
    $change <answers | grep '^[A-Z_]*=' >lines
    printf '%s\n' 'another key' 'another passphrase' | needs_approval $change
}

# K1. The next step repeats the restore, once the backups of the service are back.
backups_continue_after_a_restore_that_misses_a_service() {
    find buckets -path '*/default/redis/db/*' -type f >hidden
    tar cf hidden.tar --remove-files --files-from hidden
    has_problems pm up --minimal two --restore lines --yes
    grep 'could not restore `db`' out

    touch changed
    pm env set late AFTER_RESTORE=1
    local deadline=$((SECONDS + 60))
    until find buckets -name '*.tar.age' -newer changed | grep .; do
        ((SECONDS < deadline))
        sleep 0.2
    done
    tar xf hidden.tar
}

bucket_is_chosen() {
    printf '%s\n' "$secret" 'a "long" passphrase' |
        pm cluster bucket s3://backups/cluster --access-key "$key" --endpoint "$endpoint" --passphrase-stdin >lines
}

# K4. Once the status is content, the check must be too.
new_services_reach_the_bucket() {
    local deadline=$((SECONDS + 120))
    until pm cluster status; do
        ((SECONDS < deadline))
        sleep 0.2
    done
    pm cluster backup --check lines
}

# K9
logs_take_their_own_advice() {
    number=$(pm status plain | awk '$2 == "web" { print $3; exit }')
    if pm logs "$number" 2>out; then false; fi
    grep "pm logs instance:$number" out
    pm logs "instance:$number"
}

# K2. The restore stores the keys of the new, empty server. The copies are objects that the cluster does not know, with
# the names that this release and format 6 give to replaced data.
missing_service_is_restored_and_leaves_replaced_data() {
    pm service restore redis db --yes
    replaced=$(find buckets -path '*/default/redis/db/*.replaced.gz.age' | sed q)
    cp "$replaced" "$(dirname "$replaced")/1-unknown.replaced.gz.age"
    cp "$replaced" "$(dirname "$replaced")/2-unknown.gz.age"
}

second_restore_has_the_newest_state() {
    pm up --minimal three --restore lines --yes 2>&1 | tee out
    grep 'may be replaced data.*2-unknown.gz' out
    pm env list late | grep AFTER_RESTORE
    new_services_reach_the_bucket
}

lines_restore_the_cluster() {
    sed -i 's/$/\r/' lines
    pm up --minimal two --restore lines --yes
    pm cluster backup --check lines
    pm cluster status | grep 'All is well'
    pm release promote late 1
    [ "$(pm run late -- cat index.html large | sha256sum)" = "$({ echo early && cat late/large; } | sha256sum)" ]
}

protection_continues() {
    if pm token list | grep pm-restore; then false; fi
    needs_approval pm delete files --yes
    token=$(pm token create pm-restore-imitation --role admin --whole-cluster --ttl 1h)
    PM_TOKEN=$token needs_approval pm delete files --yes
    pm protect files | grep 'pm-restore-imitation wants'
}
