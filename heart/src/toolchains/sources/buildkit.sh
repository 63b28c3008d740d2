# Docker's engine, which contains BuildKit, with its client and a runtime for the steps.
# Debian 13 has Docker 26, whose `COPY --chmod` differs from today's Docker, so the engine comes from Debian 14. That
# release still changes, so nothing else is taken from it. The engine's version decides which flags are refused.
ENGINE_RELEASE=forky
RELEASE=trixie
PACKAGES=(containerd docker-buildx crun xz-utils libc6 libcap2 liblzma5 libseccomp2 libsystemd0 libyajl2)

list_versions() {
    echo 'fetching BuildKit for this node' >&2
    # This also downloads the list of packages that `unpack` needs.
    newest_version $RELEASE "${PACKAGES[0]}" > /dev/null || return
    newest_version $ENGINE_RELEASE docker.io
}

install_version() {
    local libraries
    mkdir "$PREFIX"/{bin,lib,root}
    unpack only $ENGINE_RELEASE "$PREFIX/root" docker.io
    unpack only $RELEASE "$PREFIX/root" "${PACKAGES[@]}"
    cd "$PREFIX/root/usr"
    mv sbin/dockerd bin/containerd libexec/docker/cli-plugins/docker-buildx "$PREFIX/bin"

    # These two get their libraries from Debian too. Without xz, `ADD` would silently leave such an archive packed.
    libraries=lib/$(uname -m)-linux-gnu
    mv bin/{crun,xz} "$libraries"/*.so* "$PREFIX/lib"
    cat > "$PREFIX/bin/crun" <<'END'
#!/bin/sh
lib=${0%/*}/../lib
exec "$lib"/ld-linux-*.so.* --library-path "$lib" "$lib/${0##*/}" "$@"
END
    cd "$PREFIX"
    chmod +x bin/crun
    cp bin/{crun,xz}
    rm -rf root
    bin/dockerd --version
    echo "$VERSION" > version
}
