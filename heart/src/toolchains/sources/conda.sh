# Toolchains from conda-forge. The arguments of both functions name the packages; the first one has the tool's version.
installer() {
    local directory=/cache/rattler-0.30.0
    if ! "$directory/bin/python" -c 'import rattler' 2> /dev/null; then
        echo 'installing the installer of toolchains' >&2
        rm -rf /cache/rattler-*
        "$PYTHON" -m venv "$directory" || return
        "$directory/bin/pip" install --quiet --disable-pip-version-check --no-cache-dir --retries 2 --require-hashes -r /dev/stdin <<'END' || return
py-rattler==0.30.0 \
    --hash=sha256:01f325df4a174af9f7ebdc286f2c8dcda71f9719d2c3a96c8d6768aa76714a6d \
    --hash=sha256:30b3a85d4b722cf4337834ccc6d614484de10ae95cb84e00582531f09147ed0a
END
    fi
    "$directory/bin/python" -c "$INSTALLER" "$@"
}

list_versions() {
    installer list "$@"
}

install_version() {
    installer install "$@"
    cd "$PREFIX"
    rm -rf share/{doc,man} lib/jvm/lib/src.zip
    # Native extensions are compiled and linked with the node's compiler, which also finds the node's libraries.
    rm -f compiler_compat/ld
    case $1 in
    ruby) sed -i -E 's,(/[^" ]*/)?(x86_64|aarch64)-conda(_cos[0-9]+)?-linux-gnu-,,g' lib/ruby/*/*/rbconfig.rb ;;
    # The bytecode in the packages is out of date, and could never be replaced in a read-only directory.
    python) bin/python -m compileall -qq -f -j 0 -x '/(tests?|idlelib|lib2to3)/' "lib/python${VERSION%.*}" || echo 'some modules have no bytecode' ;;
    # A mirror that the node names there applies to builds, as with the node's own npm.
    nodejs) echo globalconfig=/etc/npmrc > lib/node_modules/npm/npmrc ;;
    dotnet) ln -sf ../lib/dotnet/dotnet bin/dotnet ;;
    esac
}
