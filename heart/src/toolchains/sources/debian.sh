# A program that needs no compiler, from the current Debian. The arguments name its packages, its own first.
RELEASE=trixie

list_versions() {
    use_release $RELEASE
    # Another maker's repository may be among the sources. It fails without Debian's signature, and is not used.
    apt-get -qq update 2> /tmp/errors || true
    # Without its own security archive, Debian's version may be months old.
    grep -q $RELEASE-security /cache/apt/$RELEASE/sources.list || { echo "the node's apt lacks Debian's security archive" >&2 && return 1; }
    apt-cache show --no-all-versions "$1" 2> /dev/null | sed -n -E 's/^Version: ([0-9]+:)?([0-9.]+).*/\2/p' | grep . ||
        { cat /tmp/errors >&2 && return 1; }
}

install_version() {
    local file target
    use_release $RELEASE
    cd /tmp/apt/archives
    apt-get -qq download "$@"
    for file in *.deb; do
        dpkg-deb --extract "$file" "$PREFIX"
    done
    # Links between the packages' own files must not lead to those of the node.
    find "$PREFIX" -type l -lname '/*' -print0 | while IFS= read -r -d '' file; do
        target=$PREFIX$(readlink "$file")
        [ ! -e "$target" ] || ln -sfn "$(realpath -s --relative-to="${file%/*}" "$target")" "$file"
    done
}
