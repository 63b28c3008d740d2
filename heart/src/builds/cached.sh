# The commands `cached`, `restore_cache` and `save_cache` of prepare scripts. build/workspace.rs has the overview, and
# spares.sh moves the directories.
pm__workspace=${PM_BUILD_WORKSPACE:-}
unset PM_BUILD_WORKSPACE
# Identifies the results of all `cached` commands so far, and lists their directories.
pm__installed=
pm__installed_paths=()
# The directories of `restore_cache` so far, as absolute paths.
pm__restored_caches=()
# The script's own input and output.
pm__streams=$(readlink /proc/$$/fd/{0,1} || true)

# cached DIRECTORY|--workspace FILE... [--daily] [--check-other-files|--ignore-other-files] -- COMMAND...
# cached --observed -- COMMAND...
cached() {
    local directory=$1 files=() is_daily=false ignores_others=false checks_all=false
    local path entries entry checksums before stray=''
    # What the command installs apart from the directory. The functions below read this list.
    local pm__member_paths=()
    shift
    while [ $# -gt 0 ] && [ "$1" != -- ]; do
        case $1 in
        --daily) is_daily=true checks_all=true ;;
        --check-other-files) checks_all=true ;;
        --ignore-other-files) ignores_others=true ;;
        *) files+=("$1") ;;
        esac
        shift
    done
    if [ $# -lt 2 ]; then
        echo 'cached needs a directory, files, -- and a command' >&2
        return 2
    fi
    shift

    case $directory in
    --observed)
        pm__observed "$@"
        return
        ;;
    --workspace)
        directory=node_modules checks_all=true
        pm__member_paths=(.yarn/install-state.gz)
        while IFS= read -rd '' path; do
            files+=("$path")
            pm__member_paths+=("${path%/*}/node_modules")
            # Its content would be an input too.
            if [ -e "${pm__member_paths[-1]}" ]; then stray=${pm__member_paths[-1]}; fi
        done < <(pm__member_files)
        if [ -n "$stray" ]; then
            CACHE_HIT=false
            pm__skip_storing "changes the project's own $stray"
            "$@"
            return
        fi
        ;;
    esac

    path=$(pm__path "$directory")
    entries=${XDG_CACHE_HOME%/}/kept/${path//\//,}
    checksums=$(pm__checksums "${files[@]}")
    entry=$entries/$(pm__key "$path" "$checksums" "$is_daily" "$@")

    if pm__is_usable "$entry" "$is_daily"; then
        pm__report_hit "$directory" "$entry" "$is_daily" "${files[@]}"
        pm__restore "$directory" "$entry" "${files[@]}" || return
        CACHE_HIT=true
    else
        CACHE_HIT=false
        if [ "$ignores_others" = true ]; then checks_all=false; fi
        before=$(pm__list_outside "$path" "$checks_all" "${files[@]}")
        "$@" || {
            echo "this command failed: $*" >&2
            return 1
        }
        # npm creates no directory for a project without dependencies.
        if ! [ -e "$directory" ]; then
            pm__skip_storing "did not create $directory"
            return 0
        fi
        stray=$(LC_ALL=C comm -13 <(echo "$before") <(pm__list_outside "$path" "$checks_all" "${files[@]}") | sed -n 1p)
        if [ -n "$stray" ]; then
            pm__skip_storing "also wrote ${stray#* }, which is outside $directory"
            return 0
        fi
        pm__store "$directory" "$entry" "$checksums" "${files[@]}" || return
    fi
    pm__installed+=" $(< "$entry/id")"
    pm__installed_paths+=("$path")
}

# Prints the `package.json` of each subdirectory, whether or not it is a member of the workspace.
pm__member_files() {
    find . \( -name node_modules -o -path ./.runtimes -o -path ./.venv -o -path ./.pm-apt -o -path ./vendor/bundle \) \
        -prune -o -name package.json ! -path ./package.json -printf '%P\0' | LC_ALL=C sort -z
}

# pm__observed COMMAND...: observed.rs has the overview. Without a sandbox, each build has other paths, so no result
# could be reused. Functions of the shell, pipes and redirections cannot be observed.
pm__observed() {
    local pm=/run/paasmaker/pm status=1 state=$HOME/node_modules/.pnpm-workspace-state shell=$BASHPID
    if [ "$pm__workspace" != /run/paasmaker/build ] || [ "$(type -t "$1")" != file ] ||
        [ "$(readlink "/proc/$shell/fd/"{0,1})" != "$pm__streams" ]; then
        "$@"
        return
    fi

    # pnpm notes the time of each script in its state.
    local ignored=(/tmp /var/tmp /cache "$state.json" "$state-v1.json" "${pm__restored_caches[@]}")
    read -r status < <("$pm" observed /cache/observed "${ignored[@]}" -- "$@" || true) || status=1
    [ "$status" = 0 ] || echo "this command failed: $*" >&2
    return "$status"
}

# restore_cache DIRECTORY FILE...
restore_cache() {
    local directory=$1 spare origin
    if [ -e "$directory" ] || [ -L "$directory" ]; then
        echo "$directory already exists, so it is not taken from the previous build"
        return 0
    fi
    spare=$(pm__claim_spare "$directory") || return 0
    mkdir -p -- "$(dirname -- "$directory")" || return
    pm__restored_caches+=("$HOME/$(pm__path "$directory")")

    origin=$(pm__cache_origin "${@:2}")
    if pm__has_spare "$spare" "$origin"; then
        pm__move_in "$spare" "$directory" || return
        echo "$directory is from the previous build (pm deploy --clean empties it)"
    else
        pm__reset_spare "$spare" "$origin"
    fi
}

# save_cache DIRECTORY
save_cache() {
    pm__move_out "$1" || rm -rf -- "$1"
}

# pm__cache_origin FILE...: prints a digest of these files and of the installed packages. Bundlers identify a package
# by its version, so they would not notice a patch.
pm__cache_origin() {
    local path
    {
        echo "$pm__installed"
        pm__checksums "$@"
        for path in "${pm__installed_paths[@]}"; do pm__later_changes "$path" || true; done
        pm__uncached_packages || cat /proc/sys/kernel/random/uuid
    } | sha256sum | cut -d ' ' -f 1
}

# Prints the checksums of the npm packages that are not from `cached`, such as those of a workspace. A local dependency
# can change without a new version or lock file, so only its content tells. Links are not followed, because bundlers
# check the files of linked packages themselves.
pm__uncached_packages() (
    set -o pipefail
    export LC_ALL=C
    cd || exit
    # Hidden directories at the top have the runtime and its downloads.
    skipped=(-path './.*' -o -path '*/node_modules/.cache' -o -path '*/node_modules/.astro')
    # Package managers note the time of the installation in these files.
    skipped+=(-o -name .modules.yaml -o -name '.pnpm-workspace-state*')
    for path in "${pm__installed_paths[@]}"; do skipped+=(-o -path "./$path"); done
    packages=(. \( "${skipped[@]}" \) -prune -o -path '*/node_modules/*')

    find "${packages[@]}" -type l -printf '%p %l\0' | sort -z &&
        find "${packages[@]}" -type f -print0 | sort -z | xargs -0r b2sum --
)

# pm__list_outside PATH CHECKS_ALL FILE...: prints `STATE PATH` for the files of the package that a command must not
# write, because a build that skips the command would lack them.
pm__list_outside() {
    # The downloads and settings of package managers, which no application reads.
    local managers='\.(npm|yarn|bun|bundle|gem|composer|pnpm-store|(config|local/(share|state))/(composer|gem|pnpm))'
    # Packages such as Puppeteer download programs to `.cache`. Other files are allowed next to a lock file, because
    # existing manifests use `CACHE_HIT` to write them again.
    local top=./.cache skipped=(-path "./$1" -o -name __pycache__) file
    if [ "$2" = true ]; then
        top=.
        for file in "${@:3}" "${pm__member_paths[@]}"; do skipped+=(-o -path "./$(pm__path "$file")"); done
    fi

    (cd && find "$top" \( "${skipped[@]}" \) -prune -o ! -type d -printf '%T@,%s %p\n') 2> /dev/null |
        sed 's| \./| |' | grep -avE "^[^ ]* $managers/" | LC_ALL=C sort || true
}

# pm__skip_storing REASON: `restore_cache` then cannot tell whether the packages have changed, so it assumes they have.
pm__skip_storing() {
    echo "notice: nothing is cached, because the command $1" >&2
    pm__installed+=" $(< /proc/sys/kernel/random/uuid)"
}

# Prints the names, permissions to execute, and checksums of the files that exist.
pm__checksums() {
    local file
    for file; do
        [ -f "$file" ] || continue
        if [ -x "$file" ]; then printf 'executable '; fi
        sha256sum -- "$file" 2> /dev/null || true
    done
}

# pm__key PATH CHECKSUMS IS_DAILY COMMAND...
pm__key() {
    {
        printf '%s\0' "$@"
        # The programs of the runtime stand for its version, and so do the names of toolchains.
        ls /run/paasmaker/tools || true
        cat /run/paasmaker/bin/* "$HOME"/.runtimes/*/.version /etc/os-release "$pm__workspace/debian-packages" || true
        # The settings of a package manager decide which packages it leaves out, and where they come from.
        env | grep -iE '^(npm_config|yarn|bun_config|pip|uv|bundle|composer)_' | LC_ALL=C sort || true
        if [ "$3" = true ]; then cat "$pm__workspace/system" || true; fi
    } 2> /dev/null | sha256sum | cut -d ' ' -f 1
}

# pm__is_usable ENTRY IS_DAILY
pm__is_usable() {
    local day_seconds=86400 age
    [ -f "$1/id" ] || return 1
    [ "$2" = true ] || return 0

    age=$(($(date +%s) - $(stat -c %Y "$1/id")))
    [ "$age" -ge 0 ] && [ "$age" -lt "$day_seconds" ]
}

# pm__report_hit DIRECTORY ENTRY IS_DAILY FILE...
pm__report_hit() {
    local directory=$1 made limit='' file existing=()
    made=$(date -r "$2/id" '+%F %R')
    if [ "$3" = true ]; then limit=' for one day, because no lock file pins its versions'; fi
    for file in "${@:4}"; do
        if [ -e "$file" ]; then existing+=("$file"); fi
    done
    if [ ${#existing[@]} -gt 4 ]; then existing=("${existing[@]:0:2}" "and $((${#existing[@]} - 2)) other files"); fi
    echo "$directory is as it was: ${existing[*]:-its version} did not change" \
        "(cached $made$limit; pm deploy --clean renews it)"
}

# pm__restore DIRECTORY ENTRY FILE...
pm__restore() {
    local directory=$1 entry=$2 spare file number=0
    touch "$entry" && rm -rf -- "$directory" && mkdir -p -- "$(dirname -- "$directory")" || return

    if spare=$(pm__claim_spare "$directory") && pm__has_spare "$spare" "$(< "$entry/id")" &&
        pm__repair "$spare" "$entry/directory" 2> /dev/null; then
        pm__move_in "$spare" "$directory" || return
    else
        cp -a --reflink=auto -- "$entry/directory" "$directory" || return
        pm__adopt "$directory" "$(< "$entry/id")"
    fi
    if [ -f "$entry/members.tar" ]; then
        rm -rf -- "${pm__member_paths[@]}" && tar -xpf "$entry/members.tar" || return
    fi

    for file in "${@:3}"; do
        number=$((number + 1))
        if [ -f "$entry/file-$number" ]; then cp -pf -- "$entry/file-$number" "$file" || return; fi
    done
}

# pm__store DIRECTORY ENTRY EARLIER_CHECKSUMS FILE...
pm__store() {
    local directory=$1 entry=$2 checksums=$3 entries=${2%/*} partial=$2.part old file number=0 members=()
    mkdir -p "$entries" || return
    rm -rf "$partial" || return
    if [ -e "$entry" ]; then pm__remove_entry "$entry" || return; fi
    # The entry that was used last stays, for another branch or a change that is reverted.
    ls -t "$entries" | tail -n +2 | while read -r old; do pm__remove_entry "$entries/$old"; done

    mkdir "$partial" && cp -a --reflink=auto -- "$directory" "$partial/directory" || return
    for file in "${pm__member_paths[@]}"; do
        if [ -e "$file" ]; then members+=("$file"); fi
    done
    if [ ${#members[@]} != 0 ]; then tar -cf "$partial/members.tar" --format=posix -- "${members[@]}" || return; fi
    # An installation may write its lock file, which later commands read.
    for file in "${@:4}"; do
        number=$((number + 1))
        if [[ $checksums != *"$(pm__checksums "$file")"* ]]; then cp -p -- "$file" "$partial/file-$number" || return; fi
    done
    # The time of this file is the entry's age.
    cat /proc/sys/kernel/random/uuid > "$partial/id" || return
    # Otherwise, a power cut could leave an entry with empty files.
    sync -f "$partial" && mv -T "$partial" "$entry" || return

    pm__adopt "$directory" "$(< "$entry/id")"
}

# The ID goes first, so that a build that is killed meanwhile leaves no entry that looks complete.
pm__remove_entry() {
    rm -rf "$1/id" && rm -rf "$1"
}
