# Starts Docker's engine, builds with its BuildKit, and stops it. It follows setup.sh.
context=$1 target=$3 started=$(date +%s%N)

# Layers and cache mounts are in one directory. Another version of the engine starts anew.
cache=/cache/buildkit/$PM_ENGINE
blobs=$cache/layers/io.containerd.content.v1.content/blobs/sha256
mkdir -p "$cache/engine/buildkit/executor" "$blobs"
find /cache/buildkit -mindepth 1 -maxdepth 1 ! -name "$PM_ENGINE" -exec rm -rf {} +
# The descriptions of running steps and the history of builds may have secrets.
mount -t tmpfs -o mode=711 tmpfs "$cache/engine/buildkit/executor"
for name in history history_c8d; do ln -sf "/var/private/$name" "$cache/engine/buildkit/$name.db"; done
snapshotter=native
if has_overlays "$cache/probe"; then snapshotter=overlayfs; fi

# BuildKit would bypass systemd's resolver, which is the only one that an isolated build is sure to reach.
if [ -f /etc/resolv.conf ]; then
    install -D -m 644 /etc/resolv.conf /var/resolve/resolv.conf
    mkdir -p /run/systemd/resolve
    cp /var/resolve/{,stub-}resolv.conf
    mount --bind /var/resolve /run/systemd/resolve
fi

# The steps stay in the control group of the build, and an isolated cluster refuses keyrings.
cat > /var/helpers/runc <<'END'
#!/bin/bash
for word; do shift; set -- "$@" "$word"; [ "$word" != run ] || set -- "$@" --no-new-keyring; done
if hash crun 2> /dev/null; then exec crun --cgroup-manager=disabled "$@"; fi
# runc does without control groups only if it is given none, and sees those of version 2. It cannot mount a sysfs.
for word; do
    [ ! -f "$word/config.json" ] || sed -i -E 's/("cgroupsPath":")[^"]*/\1/
        s|"sysfs","source":"sysfs","options":\[|"bind","source":"/sys","options":["rbind",|' "$word/config.json"
done
PATH=${PATH#*:} exec unshare --cgroup --mount sh -ec 'mount -t tmpfs none /sys/fs/cgroup
    mount -t cgroup2 -o ro none /sys/fs/cgroup; exec runc --rootless=true "$@"' - "$@"
END
chmod +x /var/helpers/runc

cd /var/private
export HOME=$PWD XDG_RUNTIME_DIR=$PWD DOCKER_CONFIG=$PWD DOCKER_HOST=unix://$PWD/engine.sock
export EXPERIMENTAL_BUILDKIT_SOURCE_POLICY=$PWD/mirrors.json BUILDX_GIT_INFO=false TMPDIR=/tmp
export PATH=/var/helpers:$PM_PROGRAMS:$PATH
printf %s "$PM_MIRRORS" > mirrors.json
printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' > containerd.toml
echo '{"features": {"containerd-snapshotter": true}, "builder": {"gc": {"enabled": false}}}' > engine.json

# `start TEXT COMMAND…` runs a server, and waits until its log has the text.
start() {
    "${@:2}" >> log 2>&1 &
    until grep -qs "$1" log; do
        if ! kill -0 $! 2> /dev/null; then
            tail -n 3 log
            # A damaged cache must not stop the next build too.
            umount "$cache/engine/buildkit/executor"
            rm -rf "$cache"
            touch /tmp/not-started
            exit 1
        fi
        sleep 0.02
    done
}
start 'successfully booted' containerd --config containerd.toml --root "$cache/layers" --state "$PWD/layers" --address "$PWD/layers.sock"
start 'API listen' dockerd --config-file engine.json --host "$DOCKER_HOST" --group 0 --containerd "$PWD/layers.sock" \
    --storage-driver $snapshotter --data-root "$cache/engine" --exec-root "$PWD/engine" --pidfile "$PWD/engine.pid" \
    --bridge none --iptables=false --ip6tables=false --ip-forward=false --ip-masq=false --userland-proxy=false
engine=$!
cd - > /dev/null
# Upgrade from format 7: it could leave the layers of another builder here.
rm -rf /cache/buildah

# BuildKit gives a step only the arguments that it declares, and the secrets that it mounts.
options=(${target:+"--target=$target"})
for variable in "${!PM_VALUE_@}"; do options+=("--build-arg=${variable#PM_VALUE_}=${!variable}"); done
for variable in "${!PM_VALUE_@}" "${!PM_SECRET_@}"; do options+=("--secret=id=${variable#PM_*_},env=$variable"); done
# Steps know the same hosts as other commands. With --add-host, each new name would invalidate all layers.
# BuildKit uses this file only if it is given its own default hostname.
cat - /etc/hosts <<< '127.0.0.1 localhost buildkitsandbox' > "$cache/engine/buildkit/executor/hosts"
options+=(--build-arg=BUILDKIT_SANDBOX_HOSTNAME=buildkitsandbox)

# The export skips the layers that its destination has, so they are not copied. The agent follows these links.
# Small files may be manifests, which the engine deletes after the export.
mkdir -p /tmp/layout/blobs/sha256
find "$blobs" -type f -size +256k -exec ln -s -t /tmp/layout/blobs/sha256 {} +

# Prints the IDs of the layers that a newer layer of the same step has replaced, or that were unused for weeks.
# Other layers may belong to a stage that recent builds have not touched, because they had its result already.
outdated_layers() {
    docker-buildx du --verbose | awk -F '\t+' '
        $1 == "ID:" { id = $2 }
        $1 == "Created at:" { created[id] = $2 }
        $1 == "Last used:" && /week|month|year/ { is_old[id] = 1 }
        $1 == "Description:" {
            step = $2
            gsub(/ *[0-9]+\/[0-9]+\]|@sha256:[0-9a-f]+/, "", step)
            step_of[id] = step
            if (created[id] > newest[step]) newest[step] = created[id]
        }
        END { for (id in created) if (is_old[id] || created[id] != newest[step_of[id]]) print id }'
}

# Removes the outdated layers that the last two builds have not used. Cache mounts stay: a step that is not repeated
# may have filled them for a later one.
remove_old_layers() {
    local starts ids
    starts=$(record_build "$cache/builds" "$started")
    ids=$(outdated_layers | paste -s -d '|')
    [ -z "$ids" ] || docker-buildx prune --all --force --filter type=regular --filter "id=$ids" \
        --filter "until=$(($(date +%s%N) - ${starts%%$'\n'*}))ns"
}

# The filter drops the progress of downloads, and the repetitions of a failed command, which would hide its error.
status=0
docker-buildx build --network host --progress plain --provenance=false "${options[@]}" --file /var/dockerfile/Dockerfile \
    --output type=oci,tar=false,compression=zstd,dest=/tmp/layout "./$context" 2>&1 |
    sed -uE '/^-{20}$/,/^-{20}$/ d; /^(#0 .*|ERROR: .* locked for .*|-{6}|)$/ d; /^#[0-9]+ sha256:.*s$/ d
        s/^[0-9.]+ //; s/process ".*" did not complete successfully/the command failed/' ||
    status=$?
# The next build sends its own copy of the source.
docker-buildx prune --all --force --filter type=source.local > /dev/null &
removal=$!
[ $status != 0 ] || remove_old_layers > /dev/null || echo 'could not remove old layers from the cache'
wait $removal || echo 'could not remove the source from the cache'
if kill $engine; then wait $engine || echo "Docker's engine did not stop cleanly"; fi
# BuildKit has stored a description of the build, with the passwords of proxies.
find "$blobs" -type f -size -9M -newer /var/private/engine.json -exec grep -qI '"buildType": *"https' {} \; -delete
[ $status = 0 ] || exit $status

mv /tmp/layout/blobs/sha256 /tmp/image
mv "/tmp/image/$(sed -E 's/.*"digest":"sha256:([0-9a-f]+)".*/\1/' /tmp/layout/index.json)" /tmp/image/manifest.json
rm -r /tmp/layout
for link in /tmp/image/*; do
    [ ! -L "$link" ] || grep -q "${link##*/}" /tmp/image/manifest.json || rm "$link"
done
