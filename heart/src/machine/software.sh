# Installs the packages in the arguments with the package manager $0. It removes no package, and starts no database server.
set -eu
umask 022
if [ "$0" = dnf ]; then
    # RHEL 9 has its newer versions in modules. Other systems have none.
    for module in postgresql:16 nodejs:22 php:8.3 ruby:3.3; do
        case " $* " in *" ${module%:*}"*) dnf --assumeyes --quiet module enable $module 2>/dev/null || true ;; esac
    done
    # Its packages start nothing. Their names differ between versions, so those that it lacks are skipped.
    exec dnf --assumeyes --quiet --setopt=strict=0 --setopt=install_weak_deps=False install "$@"
fi
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1

# A server that has just booted often installs updates. apt itself waits for only some of its locks.
patiently() {
    for _ in $(seq 120); do
        errors=$("$@" 2>&1 >/dev/null) && return
        case $errors in *"Could not get lock"* | *"locked by another process"*) sleep 5 ;; *) break ;; esac
    done
    echo "$errors" >&2
    return 1
}
install="apt-get install --yes --no-install-recommends --no-remove --no-upgrade -o Dpkg::Options::=--force-confold"

# Completes an interrupted run.
patiently dpkg --force-confold --configure --pending
# One broken source must not keep the others from being used.
patiently apt-get update || true
update_error=$(echo "$errors" | head -n 1)
# Nothing is changed until all packages are here.
patiently $install --download-only "$@" || { echo "$update_error" >&2 && exit 1; }
for package; do
    case $package in
    postgresql)
        mkdir -p /etc/postgresql-common/createcluster.d
        echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/paasmaker.conf
        ;;
    redis-server)
        # The unit stays masked, or the next update of its package would start it.
        unit=/etc/systemd/system/redis-server.service
        [ -e $unit ] || [ ! -d /run/systemd/system ] || ln -s /dev/null $unit
        ;;
    esac
done
patiently $install "$@"
