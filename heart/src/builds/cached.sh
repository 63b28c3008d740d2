# shellcheck disable=SC2034 # the commands that follow read CACHE_HIT
cached() {
    local directory=$1 files=() key kept made
    shift
    while [ $# -gt 0 ] && [ "$1" != -- ]; do files+=("$1"); shift; done
    if [ $# -lt 2 ]; then
        echo 'cached needs a directory, files, -- and a command' >&2
        return 2
    fi
    shift
    # The programs of the runtime stand for its version, and so do the names of toolchains.
    key=$({
        printf '%s\0' "$directory" "$@"
        ls /run/paasmaker/tools 2> /dev/null || true
        cat -- "${files[@]}" /run/paasmaker/bin/* "$HOME"/.runtimes/*/.version 2> /dev/null || true
    } | sha256sum)
    kept="${XDG_CACHE_HOME%/}/kept/${directory//\//,}"
    key="$kept/${key%% *}"
    if [ -e "$key" ]; then
        made=$(stat -c %w "$key")
        made=${made%:*}
        echo "$directory is as it was: ${files[*]:-its version} did not change (cached ${made#-}; pm deploy --clean renews it)"
        rm -rf "$directory"
        mkdir -p "$(dirname "$directory")"
        cp -a --reflink=auto "$key" "$directory"
        touch "$key"
        CACHE_HIT=true
        return
    fi
    CACHE_HIT=false
    "$@" || {
        echo "this command failed: $*" >&2
        return 1
    }
    if ! [ -e "$directory" ]; then
        echo "$directory is not there after: $*" >&2
        return 1
    fi
    mkdir -p "$kept"
    # What was used last stays: that of another branch, or of a version that is gone back to.
    ls -t "$kept" | tail -n +3 | while read -r old; do rm -rf "${kept:?}/$old"; done
    rm -rf "$key.part"
    cp -a --reflink=auto "$directory" "$key.part"
    mv "$key.part" "$key"
}
