# Toolchains that their makers publish as a package for npm, which checks its digest. The argument names the package.
[ ! -e /etc/npmrc ] || export npm_config_globalconfig=/etc/npmrc
export npm_config_cache=/tmp/npm npm_config_update_notifier=false npm_config_fetch_retries=1 npm_config_loglevel=error

list_versions() {
    for package; do
        npm view --json "$package" versions | tr -d '[]", '
    done
}

install_version() {
    local program=$1
    # Yarn's package has had another name since version 2.
    [[ $VERSION = [01].* ]] || set -- "${2:-$1}"
    # The scripts of Bun and pnpm put their program for this machine in place. Later versions of npm must be told to run them.
    npm_config_allow_scripts=$1 npm install --global --no-fund --no-audit --prefix "$PREFIX" "$1@$VERSION" > /dev/null
    [ "$program" != npm ] || echo globalconfig=/etc/npmrc > "$PREFIX/lib/node_modules/npm/npmrc"
    # Others will use it too, so it must not be a remnant of an installation with an old Node.js.
    "$PREFIX/bin/$program" --version > /dev/null
}
