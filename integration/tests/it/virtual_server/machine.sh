# The virtual machine of `scenario`, and its network: a namespace without a route out, in which all clients run too.
# QEMU emulates one processor, so the test needs no KVM.
image=$HOME/.cache/paasmaker/virtual-trixie
network=pm-virtual-$(cksum <<<"$PWD" | cut -d ' ' -f 1)
server=203.0.113.1
outside=203.0.113.53

# Runs a command in that network, without the caller's logins, proxies and name servers.
client() {
    ip netns exec "$network" sh -ec 'mount --bind resolv.conf /etc/resolv.conf; exec env -i "$@"' - \
        PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME="$PWD/home" LANG=C.UTF-8 "$@"
}
on_server() { client ssh -F ssh_config "$server" "$@"; }

create_network() {
    ip netns add "$network"
    ip -n "$network" -batch - <<END
link set lo up
tuntap add tap0 mode tap
address add $outside/24 dev tap0
link set tap0 up
END
    echo "nameserver $outside" >resolv.conf
    [ -e key ] || ssh-keygen -qt ed25519 -N '' -f key
    printf '%s\n' 'User root' 'BatchMode yes' 'LogLevel error' 'StrictHostKeyChecking no' 'UserKnownHostsFile /dev/null' \
        'ConnectTimeout 60' 'ServerAliveInterval 30' 'IdentitiesOnly yes' "IdentityFile $PWD/key" >ssh_config
    client setsid --fork python3 "$here/outside.py" "$outside" "$server" </dev/null >outside.log 2>&1
}

# The program is on the disk already, because its upload would take minutes.
create_empty_disk() {
    rm -rf empty added
    mkdir -p root added/etc/{paasmaker,ssh/sshd_config.d,systemd/network}
    install -D pm added/usr/local/bin/pm
    install -D -m 600 key.pub added/root/.ssh/authorized_keys
    echo PM_TOOLCHAINS=off >added/etc/paasmaker/environment
    echo server >added/etc/hostname
    echo '127.0.0.1 localhost server' >added/etc/hosts
    : >added/etc/machine-id
    printf '%s\n' '[Match]' 'Name=en*' '[Network]' "Address=$server/24" "Gateway=$outside" "DNS=$outside" \
        >added/etc/systemd/network/10-test.network
    # A user's session would cost ten seconds per login.
    echo 'UsePAM no' >added/etc/ssh/sshd_config.d/test.conf
    unshare --mount sh -ec 'mount -t overlay overlay -o "lowerdir=added:$0" root; mkfs.ext4 -q -d root empty 8G' "$image"
}

power_on() {
    local options='root=/dev/vda ro console=ttyS0 mitigations=off norandmaps cryptomgr.notests'
    # AppArmor stays on, and the agent loads its own profile. Compiling Debian's profiles would take 45 seconds.
    options+=' systemd.mask=apparmor.service systemd.mask=ldconfig.service'
    client qemu-system-x86_64 -accel tcg -cpu Westmere -smp 1 -m 2048 -nodefaults -display none \
        -kernel "$image/vmlinuz" -initrd "$image/initrd.img" -append "$options" \
        -drive "file=$PWD/disk,format=raw,if=virtio,cache=unsafe,discard=unmap" -device virtio-rng-pci \
        -netdev tap,id=test,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=test,romfile= \
        -chardev file,id=console,path=console,append=on -serial chardev:console -pidfile "$PWD/qemu.pid" -daemonize
    eventually on_server true
}

is_off() { [ ! -e qemu.pid ] || ! grep -qsF "$PWD/disk" "/proc/$(cat qemu.pid)/cmdline"; }

shut_down() {
    on_server systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1s systemctl poweroff
    eventually is_off
}

# Loses whatever the server's kernel has not flushed.
cut_power() {
    is_off || kill -KILL "$(cat qemu.pid)"
    eventually is_off
    # A dying QEMU keeps its devices for a moment.
    eventually prints NO-CARRIER ip -n "$network" link show tap0
}

remove_network() {
    [ -e "/run/netns/$network" ] || return 0
    ip netns pids "$network" | xargs --no-run-if-empty kill -KILL || echo 'a process had already ended' >&2
    ip netns delete "$network"
}
