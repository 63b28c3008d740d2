# Builds with the node's buildah. It follows setup.sh.
context=$1 file=$2 target=$3 dockerfile=/var/dockerfile/Dockerfile
export HOME=/tmp TMPDIR=/tmp XDG_RUNTIME_DIR=/tmp BUILDAH_ISOLATION=chroot
export REGISTRY_AUTH_FILE=/var/private/config.json CONTAINERS_REGISTRIES_CONF=/var/private/registries.conf
printf %s "$PM_MIRRORS" > "$CONTAINERS_REGISTRIES_CONF"

# buildah changes flags of /dev that are locked in the sandbox's own mount.
mkdir /var/dev
mount -t tmpfs -o mode=755 tmpfs /var/dev
writable_copy /dev
# Version 1.39 looks for netavark, which a build in the sandbox's network never runs, and its pivot_root fails here.
ln -s /bin/false /var/helpers/netavark
export CONTAINERS_HELPER_BINARY_DIR=/var/helpers BUILDAH_NOPIVOT=true

driver=vfs
if has_overlays /cache/buildah/probe; then driver=overlay; fi
buildah() { command buildah --root "/cache/buildah/$driver" --runroot /tmp/buildah --storage-driver "$driver" "$@"; }
# Cache mounts must last as long as the layers that have filled them.
for mounts in /tmp/buildah-cache{,-0}; do
    mkdir -p /cache/buildah/mounts "$mounts"
    mount --bind /cache/buildah/mounts "$mounts"
done

# The Dockerfile gets the variables that it names, and the proxies.
options=(--build-context pm-here-documents=/run/paasmaker/dockerfile ${target:+"--target=$target"})
for variable in "${!PM_VALUE_@}" "${!PM_SECRET_@}"; do
    name=${variable#PM_*_}
    if grep -aqE "(id=|/run/secrets/)$name\b" $dockerfile; then
        (umask 077 && printf %s "${!variable}" > "/var/private/secret-$name")
        options+=(--secret "id=$name,src=/var/private/secret-$name")
    elif [[ $variable = PM_SECRET_* ]]; then
        continue
    elif [[ ${name^^} = *_PROXY ]] || grep -aqiE "^\s*ARG\s+(.*\s)?$name\b" $dockerfile; then
        options+=(--build-arg "$name=${!variable}")
    fi
done
unset "${!PM_SECRET_@}"

# buildah reuses a step even if the files that it mounts have changed. A mount without a type is a bind mount.
binds=$(grep -av '^\s*#' $dockerfile | grep -aoiE -- '--mount=\S+' | grep -aviE 'type=(cache|secret|ssh|tmpfs)|pm-here-documents') || true
if [ -n "$binds" ]; then
    echo "paasmaker: $file has a bind mount, so it is built without the layer cache"
    options+=(--no-cache)
fi
if [ -f $dockerfile.dockerignore ]; then
    options+=(--ignorefile "$dockerfile.dockerignore")
    if line=$(grep -anm 1 -E '^!.*\*.*/.' $dockerfile.dockerignore); then
        echo "error: .dockerignore:${line%%:*}: buildah on this node misses exceptions with a wildcard before a slash: name the directories" >&2
        exit 1
    elif [ -n "$binds" ] && mount=$(grep -vm 1 -E 'from=|(source|src)=(\./)?\.?\w' <<< "$binds"); then
        echo "error: $file: with buildah on this node, $mount would show the files that .dockerignore lists: use COPY" >&2
        exit 1
    fi
fi

# Only Docker's format keeps HEALTHCHECK and SHELL. The last line of the output is the image's ID.
buildah build --layers --format docker --network host "${options[@]}" --file $dockerfile "./$context" | tee /tmp/build.log
buildah push --quiet "$(tail -n 1 /tmp/build.log)" dir:/tmp/image

# Removes the images that the last two builds have not used. Each step has an image, whose ID is in the log.
remove_old_images() {
    local used id name
    used=$(record_build /cache/buildah/builds "$(grep -aiE '^--> |STEP [0-9/]+: (FROM|.*from=)' /tmp/build.log)")
    buildah rm --all
    buildah images --all --format '{{.ID}} {{.Name}}' | while read -r id name; do
        [[ $used = *"${id:0:11}"* || $used = *"${name##*/}"* ]] || echo "$id"
    done | while read -r id; do
        # An image takes its unused parents with it, and stays as long as it has children.
        buildah rmi "$id" 2> /dev/null || true
    done
}
remove_old_images > /dev/null || echo 'could not remove old layers from the cache'
