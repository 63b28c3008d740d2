# Moves spare directories into the package and out of it, and undoes what the previous build has changed in them.

# Prints a path as seen from the top of the package, or else as an absolute path. Its last part may be a link.
pm__path() {
    local path
    path=$(realpath -m --relative-base="$HOME" -- "$(dirname -- "$1")")/$(basename -- "$1")
    printf '%s\n' "${path#./}"
}

# Prints the place of a directory's spare, and asks the heart to move the directory there after the build. Fails for a
# directory outside the package.
pm__claim_spare() {
    local path name
    path=$(pm__path "$1")
    name=${path//\//,}
    [[ $path != /* && $path != . ]] && [ "$HOME" -ef "$pm__workspace/code" ] || return

    mkdir -p "$pm__workspace/spare/$name" && ln -sfn -- "$path" "$pm__workspace/claimed/$name" || return
    printf '%s\n' "$pm__workspace/spare/$name"
}

# Spares are never flushed to the disk, so they are valid only until the machine restarts.
pm__spare_tag() {
    printf '%s\n' "$(< /proc/sys/kernel/random/boot_id) $1"
}

# pm__has_spare SPARE ORIGIN
pm__has_spare() {
    [ -d "$1/directory" ] && ! [ -L "$1/directory" ] && [ "$(cat "$1/tag" 2> /dev/null)" = "$(pm__spare_tag "$2")" ]
}

# pm__reset_spare SPARE ORIGIN: the heart removes the old files in the background.
pm__reset_spare() {
    mv "$1" "$(mktemp -d -p "$pm__workspace/trash")" && mkdir "$1" && pm__spare_tag "$2" > "$1/tag"
}

# pm__move_in SPARE DIRECTORY
pm__move_in() {
    mv -T "$1/directory" "$pm__workspace/code/$(pm__path "$2")"
}

# pm__move_out DIRECTORY: fails unless it has been claimed.
pm__move_out() {
    local path name
    path=$(pm__path "$1")
    name=${path//\//,}
    [ -L "$pm__workspace/claimed/$name" ] &&
        mv -T "$pm__workspace/code/$path" "$pm__workspace/spare/$name/directory" 2> /dev/null
}

# pm__adopt DIRECTORY ORIGIN: makes a directory that equals its entry in the cache the spare of the next build. If that
# fails, the next build copies the entry.
pm__adopt() {
    local spare
    spare=$(pm__claim_spare "$1") && pm__reset_spare "$spare" "$2" || return 0
    if [ -d "$1" ] && ! [ -L "$1" ]; then pm__record "$1" "$spare" 2> /dev/null || true; fi
}

# Prints lines of the form `KIND STATE PATH`. No program can change a file without changing its ctime. A directory has
# a second line for its attributes, because a change of those is no reason to copy its files.
pm__list() (
    cd -- "$1" || exit
    find . -type d -printf 'd - %p\0a %m,%T@ %p\0' -o -printf '%y %i,%C@,%s %p\0' | LC_ALL=C sort -z
)

# pm__record DIRECTORY SPARE
pm__record() {
    pm__list "$1" > "$2/new-listing" || return
    # The clock of a file system advances in ticks. A change during the tick of a listed ctime would go unnoticed.
    touch "$2/clock" || return
    until [ "$2/clock" -nt "$2/new-listing" ] || [ "$2/clock" -ot "$2/new-listing" ]; do
        sleep 0.005
        touch "$2/clock" || return
    done
    mv "$2/new-listing" "$2/listing"
}

# pm__later_changes PATH: prints the checksums of the files that commands have changed since `cached` provided this
# directory, except for caches. If that is unknown, it prints a value that no other build has.
pm__later_changes() (
    export LC_ALL=C
    listing=$pm__workspace/spare/${1//\//,}/listing
    [ -f "$listing" ] || exec cat /proc/sys/kernel/random/uuid

    # The error for a missing file stands for its removal.
    cd "$HOME/$1" 2> /dev/null || exit
    pm__list . | comm -z -3 "$listing" - | sed -zEn '\,/(\.cache/|__pycache__/|\.pnpm-workspace-state),d; s/^\t?[fl] [^ ]* //p' | sort -zu |
        xargs -0r sha256sum -- 2>&1
)

# pm__repair SPARE ORIGINAL: makes a spare equal to the directory in the cache again.
pm__repair() (
    export LC_ALL=C
    cd "$1" && [ -f listing ] && pm__list directory > current || exit
    if cmp -s listing current; then exit 0; fi

    # Changed files are removed and created again, because they may have links outside the directory.
    comm -z -13 listing current | sed -z '/^a /d' | cut -z -d ' ' -f 3- | (cd directory && xargs -0 rm -rf --) || exit
    # The parents are included, because creating a file changes their time.
    comm -z -23 listing current | cut -z -d ' ' -f 3- | sed -z 'p; s|/[^/]*$||' | sort -zu > missing || exit
    tar -c --format=posix -C "$2" --null --no-recursion -T "$PWD/missing" -f - |
        tar -xp --delay-directory-restore -C directory -f - || exit
    pm__record directory .
)
