# Docker's engine, which contains BuildKit, with its client and a runtime for the steps.
# For a newer engine, change this entry: nodes fetch it within a month, and its version decides which flags are refused.
RELEASE=trixie
PACKAGES=(docker.io containerd docker-buildx crun xz-utils libc6 libcap2 liblzma5 libseccomp2 libsystemd0 libyajl2)

list_versions() {
    echo 'fetching BuildKit for this node' >&2
    newest_version $RELEASE "${PACKAGES[0]}"
}

install_version() {
    local libraries
    mkdir "$PREFIX"/{bin,lib,root}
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
