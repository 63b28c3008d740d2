# Builds a Dockerfile into /tmp/image, as root of the sandbox's user namespace: CONTEXT FILE TARGET.
context=$1 file=$2 target=$3
[ -f "$file" ] || { echo "paasmaker: the source has no $file" >&2; exit 1; }

export HOME=/tmp TMPDIR=/tmp XDG_RUNTIME_DIR=/tmp BUILDAH_ISOLATION=chroot

# buildah writes to /var and /run/lock, and changes flags of /dev that are locked in the sandbox's own mount.
mount -t tmpfs tmpfs /var
mkdir -p /var/tmp /var/dev /var/run/lock /var/helpers
mount --rbind /tmp /var/tmp
mount -t tmpfs -o mode=755 tmpfs /var/dev
for entry in /dev/* /run/*; do
    if [ -L "$entry" ]; then cp -P "$entry" "/var$entry"; continue; fi
    if [ -d "$entry" ]; then mkdir -p "/var$entry"; else touch "/var$entry"; fi
    mount --rbind "$entry" "/var$entry"
done
mount --rbind /var/dev /dev
mount --rbind /var/run /run
# Version 1.39 looks for netavark, which a build in the sandbox's network never runs, and its pivot_root fails here.
ln -s /bin/false /var/helpers/netavark
export CONTAINERS_HELPER_BINARY_DIR=/var/helpers BUILDAH_NOPIVOT=true

# /var is now in memory, so logins and secrets never reach a disk. Unlike /dev/shm, it is hidden from the steps.
mkdir -m 700 /var/private
export REGISTRY_AUTH_FILE=/var/private/auth.json CONTAINERS_REGISTRIES_CONF=/var/private/registries.conf
printf %s "$PM_LOGINS" > "$REGISTRY_AUTH_FILE"
printf %s "$PM_REGISTRIES" > "$CONTAINERS_REGISTRIES_CONF"

# Some file systems and kernels do not support overlays in a user namespace. Without them, each step is a full copy.
driver=vfs
mkdir -p /cache/buildah/probe/{lower,upper,work,root}
if (cd /cache/buildah/probe && mount -t overlay -o userxattr,lowerdir=lower,upperdir=upper,workdir=work overlay root && umount root) 2>/dev/null; then
    driver=overlay
fi
buildah() { command buildah --root "/cache/buildah/$driver" --runroot /tmp/buildah --storage-driver "$driver" "$@"; }

# The Dockerfile gets the variables that it names. Secrets are never build arguments, which the image would record.
options=()
for variable in "${!PM_VALUE_@}" "${!PM_SECRET_@}"; do
    name=${variable#PM_*_}
    if grep -aqE "(id=|/run/secrets/)$name\b" -- "$file"; then
        (umask 077 && printf %s "${!variable}" > "/var/private/secret-$name")
        options+=(--secret "id=$name,src=/var/private/secret-$name")
    elif grep -aqiE "^\s*ARG\s+(.*\s)?$name\b" -- "$file"; then
        case $variable in
            PM_VALUE_*) options+=(--build-arg "$name=${!variable}") ;;
            *) echo "paasmaker: $name is a secret, so it is not a build argument: use RUN --mount=type=secret,id=$name" ;;
        esac
    fi
done
unset PM_LOGINS "${!PM_SECRET_@}"

# The agent has rewritten the Dockerfile if this buildah may not understand it.
rewritten=/run/paasmaker/rewritten dockerfile=./$file
if [ -d $rewritten ]; then
    dockerfile=$rewritten/Dockerfile
    options+=(--build-context "pm-here-documents=$rewritten")
    for ignored in "./$file".{container,docker}ignore; do
        if [ -f "$ignored" ]; then options+=(--ignorefile "$ignored"); fi
    done
fi

# buildah reuses a step even if the files that it mounts have changed. A mount without a type is a bind mount.
if grep -av '^\s*#' -- "$file" | grep -aoiE -- '--mount=\S+' | grep -aviE 'type=(cache|secret|ssh|tmpfs)' >/dev/null; then
    echo "paasmaker: $file has a bind mount, so it is built without the layer cache"
    options+=(--no-cache)
fi

# Only Docker's format keeps HEALTHCHECK and SHELL.
buildah build --layers --format docker --network host --iidfile /tmp/image-id ${target:+"--target=$target"} \
    "${options[@]}" --file "$dockerfile" "./$context"
buildah push --quiet "$(cat /tmp/image-id)" dir:/tmp/image
