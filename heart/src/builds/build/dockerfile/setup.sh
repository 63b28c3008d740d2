# Prepares the sandbox for buildkit.sh, which makes /tmp/image as root of the sandbox's user namespace.
# Arguments: CONTEXT FILE TARGET. The agent has put the text to build into /run/paasmaker/dockerfile.
printf %s "$PM_NOTICES"

# The builder writes to /var and /run. Both are now in memory, so logins and secrets never reach a disk.
writable_copy() {
    local entry
    for entry in "$1"/*; do
        if [ -L "$entry" ]; then cp -P "$entry" "/var$entry"; continue; fi
        if [ -d "$entry" ]; then mkdir -p "/var$entry"; else touch "/var$entry"; fi
        mount --rbind "$entry" "/var$entry"
    done
    mount --rbind "/var$1" "$1"
}
mount -t tmpfs tmpfs /var
mkdir -p /var/tmp /var/run/lock /var/helpers
mkdir -m 700 /var/private
mount --rbind /tmp /var/tmp
writable_copy /run
printf %s "$PM_CLIENT" > /var/private/config.json
unset PM_CLIENT

cp -r /run/paasmaker/dockerfile /var
for ignored in "./$2".{docker,container}ignore "./$1"/.{docker,container}ignore; do
    if [ -f "$ignored" ]; then cp "$ignored" /var/dockerfile/Dockerfile.dockerignore; break; fi
done

# Some file systems and kernels do not support overlays in a user namespace. Without them, each step is a full copy.
has_overlays() (
    mkdir -p "$1"/{lower,upper,work,root} && cd "$1" &&
        mount -t overlay -o userxattr,lowerdir=lower,upperdir=upper,workdir=work overlay root 2> /dev/null && umount root
)

# `record_build DIRECTORY TEXT` notes what a successful build has used, and prints the notes of the last two builds,
# the older first. A build with several Dockerfiles has one file, named after its job.
# shellcheck disable=SC2011 # the names are numbers
record_build() (
    mkdir -p "$1" && cd "$1"
    echo "$2" >> "$PM_BUILD"
    ls -tr | head -n -2 | xargs -r rm
    ls -tr | xargs cat
)
