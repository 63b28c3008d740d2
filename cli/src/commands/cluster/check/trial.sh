# The trial instance of `pm cluster check`: prints a line for each check that passes, and then serves this directory.
[ "$(id -u)" != 0 ] && ! grep -qs "^Name:.systemd" /proc/1/status && [ ! -e /var/log ] && echo isolated
echo "memory $(cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null)"
timeout 8 getent ahosts "$TARGET_HOST" >/dev/null && echo resolves &&
    timeout 5 bash -c ': <"/dev/tcp/$TARGET_HOST/$TARGET_PORT"' && echo connects
exec /run/paasmaker/pm static --root .
