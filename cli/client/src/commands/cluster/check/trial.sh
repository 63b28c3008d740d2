# The trial instance of `pm cluster check`: prints a line for each check that passes, and then serves this directory.
[ "$(id -u)" != 0 ] && ! grep -qs "^Name:.systemd" /proc/1/status && [ ! -e /var/log ] && echo isolated
echo "memory $(cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null)"
timeout 8 getent ahosts "$TARGET_HOST" >/dev/null && echo resolves &&
    timeout 5 bash -c ': <"/dev/tcp/$TARGET_HOST/$TARGET_PORT"' && echo connects
grep -q "^Seccomp:.2" /proc/self/status && ! unshare --user true 2>/dev/null && echo filtered
reached=
for address in $NODE_APIS; do
    timeout 3 bash -c ': <"/dev/tcp/${0%:*}/${0##*:}"' "$address" 2>/dev/null && reached=yes
done
[ -z "$reached" ] && echo confined
exec /run/paasmaker/pm static --root .
