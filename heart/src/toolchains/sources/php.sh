# PHP from a release of Debian, with all its libraries, in a root of its own.
# The arguments name the extensions.
declare -A RELEASES=([8.2]=bookworm [8.4]=trixie)

list_versions() {
    for series in "${!RELEASES[@]}"; do
        newest_version "${RELEASES[$series]}" "php$series-fpm"
    done
}

install_version() {
    local series=${VERSION%.*} root=$PREFIX/root libraries loader file priority
    set -- cli fpm "$@"
    unpack with-dependencies "${RELEASES[$series]}" /tmp/root composer "${@/#/php$series-}"

    libraries=usr/lib/$(uname -m)-linux-gnu
    mkdir -p "$root/$libraries" "$PREFIX"/{bin,sbin,conf.d}
    cd /tmp/root
    cp -a --parents "$libraries" usr/lib/php usr/share/php usr/bin/{"php$series",composer} "usr/sbin/php-fpm$series" "$root"
    [ ! -d "${libraries#usr/}" ] || cp -a --remove-destination "${libraries#usr/}"/. "$root/$libraries"
    rm -rf "${root:?}/$libraries"/{perl*,systemd}
    # Composer's files name each other by their usual paths, except in Debian 12.
    { grep -rlZ /usr/share/php "$root/usr/share/php" "$root/usr/bin/composer" || [ $? = 1 ]; } | xargs -0r sed -i "s,/usr/share/php,$root&,g"

    cp "usr/lib/php/$series/php.ini-production" "$PREFIX/php.ini"
    cp "usr/lib/php/$series/php.ini-production.cli" "$PREFIX/php-cli.ini"
    printf 'extension_dir=%s\ninclude_path=.:%s\n' "$(echo "$root"/usr/lib/php/20*)" "$root/usr/share/php" > "$PREFIX/conf.d/00-paths.ini"
    for file in usr/share/php"$series"-*/*/*.ini etc/php/"$series"/mods-available/*.ini; do
        [ -e "$file" ] || continue
        priority=$(sed -n 's/^; *priority=//p' "$file")
        cp "$file" "$PREFIX/conf.d/${priority:-20}-${file##*/}"
    done

    # The loader's options choose the libraries. A variable would also apply to the node's programs that PHP starts.
    loader=$(echo "$root/$libraries"/ld-linux-*.so.*)
    for file in bin/php sbin/php-fpm; do
        cat > "$PREFIX/$file" <<END
#!/bin/sh
export PHPRC="\${PHPRC:-$PREFIX}" PHP_INI_SCAN_DIR="$PREFIX/conf.d:\${PHP_INI_SCAN_DIR:-/nonexistent}" GCONV_PATH=$root/$libraries/gconv
exec $loader --argv0 $PREFIX/$file --library-path $root/$libraries $root/usr/$file$series "\$@"
END
    done
    printf '#!/bin/sh\nexec %s %s "$@"\n' "$PREFIX/bin/php" "$root/usr/bin/composer" > "$PREFIX/bin/composer"
    chmod +x "$PREFIX"/{bin,sbin}/*
}
