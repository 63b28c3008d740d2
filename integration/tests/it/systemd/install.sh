# Makes the disk of a machine with `pm` and its service: `install.sh DEBIAN_ROOT PM DISK`.
set -euo pipefail
here=$(dirname "$0") root=$3.root
units=$root/etc/systemd/system
cp -a "$1" "$root"
install -m 755 "$2" "$root/usr/local/bin/pm"
install -m 755 "$here/guest.sh" "$root/usr/local/bin/guest"
install -m 644 "$here/../../../../packaging/paasmaker.service" "$units"

# The network is one address, which disappears at the point where systemd stops a real one.
cat >"$units/address.service" <<END
[Unit]
Before=network.target network-online.target
Wants=network.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=ip address add 10.0.0.1/32 dev lo
ExecStop=ip address del 10.0.0.1/32 dev lo
END
cat >"$units/guest.service" <<END
[Unit]
After=address.service
SuccessAction=poweroff
FailureAction=poweroff
[Service]
ExecStart=/usr/local/bin/guest
Environment=HOME=/root
StandardOutput=tty
END
mkdir -p "$units/multi-user.target.wants"
ln -s ../address.service ../guest.service "$units/multi-user.target.wants"
# It would hang up the console that the test prints to.
ln -s /dev/null "$units/getty.target"
mkfs.ext4 -q -d "$root" "$3" 2G
