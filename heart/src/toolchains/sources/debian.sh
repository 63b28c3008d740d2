# A program that needs no compiler, from the current Debian. The arguments name its packages, its own first.
RELEASE=trixie

list_versions() {
    newest_version $RELEASE "$1"
    # Without its own security archive, Debian's version may be months old.
    ! is_debian || grep -q $RELEASE-security /cache/apt/$RELEASE/sources.list ||
        { echo "the node's apt lacks Debian's security archive" >&2 && return 1; }
}

install_version() {
    local file target
    unpack only $RELEASE "$PREFIX" "$@"
    # Links between the packages' own files must not lead to those of the node.
    find "$PREFIX" -type l -lname '/*' -print0 | while IFS= read -r -d '' file; do
        target=$PREFIX$(readlink "$file")
        [ ! -e "$target" ] || ln -sfn "$(realpath -s --relative-to="${file%/*}" "$target")" "$file"
    done
}
