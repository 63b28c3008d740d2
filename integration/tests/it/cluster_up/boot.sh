# Boots a server in a network namespace: `boot.sh DEBIAN_ROOT DIRECTORY NAMESPACE PUBLIC_KEY SYSTEM`. Needs its own mounts.
set -euo pipefail
debian=$1 place=$2 name=$3 root=$2/root
mkdir -p "$place"/{upper,work,root,data}
mount -t overlay overlay -o "lowerdir=$debian,upperdir=$place/upper,workdir=$place/work" "$root"
if [ "$5" = WithPrograms ]; then
    mkdir -p "$place"/usr-{upper,work}
    mount -t overlay overlay -o "lowerdir=$debian/usr:/usr,upperdir=$place/usr-upper,workdir=$place/usr-work" "$root/usr"
    cp -an /etc/{alternatives,mysql,postgresql-common} "$root/etc"
fi
# The settings of the network are the only ones in /proc/sys that do not belong to this whole machine.
export SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
# Its systemd refuses version 1 of control groups.
[ "$5" != Debian13 ] || export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1
# Sandboxes put overlays on it, so it cannot be one itself.
mkdir -p "$root/var/lib/paasmaker"
mount --bind "$place/data" "$root/var/lib/paasmaker"
install -D -m 600 "$4" "$root/root/.ssh/authorized_keys"
echo "$name" >"$root/etc/hostname"
echo "127.0.0.1 localhost" >"$root/etc/hosts"

# Each systemd needs a control group of its own, wherever this machine mounts their hierarchies.
for hierarchy in /sys/fs/cgroup /sys/fs/cgroup/{systemd,unified}; do
    [ -e "$hierarchy/cgroup.procs" ] || continue
    # After a power cut, killed processes stay in their group until the kernel has removed their namespaces.
    until [ ! -d "$hierarchy/$name" ] || find "$hierarchy/$name" -depth -type d -exec rmdir {} +; do sleep 0.2; done
    mkdir "$hierarchy/$name"
    echo $$ >"$hierarchy/$name/cgroup.procs"
done
# In version 1, containers get their controllers read-only. The agent's own view of them is enough for limits.
units=$root/etc/systemd/system/paasmaker.service.d
if [ -e /sys/fs/cgroup/memory/cgroup.procs ]; then
    mkdir -p "$units"
    cat >"$root/etc/with-limits" <<'END'
mount -t tmpfs groups /sys/fs/cgroup
for one in $(grep -oE ':[a-z,]*(memory|cpuacct|cpu|pids):' /proc/self/cgroup | tr -d :); do
    for name in $(echo "$one" | tr , ' '); do mount --mkdir -t cgroup -o "$one" groups "/sys/fs/cgroup/$name"; done
done
exec /usr/local/bin/pm agent
END
    printf '[Service]\nExecStart=\nExecStart=unshare --mount sh -e /etc/with-limits\n' >"$units/limits.conf"
fi
# A real server has no filter for system calls.
SYSTEMD_SECCOMP=0 exec systemd-nspawn --quiet --boot --directory="$root" --machine="$name" --network-namespace-path="/run/netns/$name" \
    --register=no --keep-unit --console=pipe --capability=all --link-journal=no --resolv-conf=off 2>&1
