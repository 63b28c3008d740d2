# Starts MongoDB in its official image. The image's own entrypoint creates an account only in empty data, but a
# restored backup may have the password of another service.
set -eu
# Without this tunable, the allocator of MongoDB 8.0 crashes on Linux 6.19 and 7.0.
export HOME=/tmp GLIBC_TUNABLES=glibc.pthread.rseq=1
# By default, each server takes half of the machine's memory, and each backup has 300 MB of empty journal files.
set -- --dbpath /data/db --quiet --wiredTigerCacheSizeGB 0.5 \
    --wiredTigerEngineConfigString 'log=(prealloc=false,file_max=10MB)' \
    --setParameter diagnosticDataCollectionEnabled=false

marker=/data/db/paasmaker-account
account=$(echo "$SERVER_PASSWORD" | sha256sum)
if [ "$account" != "$(cat $marker 2>/dev/null)" ]; then
    echo "Setting up the application's account."
    rm -f $marker
    # This server needs no password, so it listens only on a socket in the sandbox.
    if ! mongod "$@" --bind_ip /tmp/setup.sock --fork --logpath /tmp/setup.log --logappend; then
        tail -n 30 /tmp/setup.log
        exit 1
    fi
    # A URL without a database logs in at `admin`.
    mongosh --quiet --norc mongodb://%2Ftmp%2Fsetup.sock --eval '
        disableTelemetry();
        const roles = ["readWriteAnyDatabase", "dbAdminAnyDatabase", "clusterMonitor"];
        const account = {pwd: process.env.SERVER_PASSWORD, roles: roles.map(role => ({role, db: "admin"}))};
        for (const name of ["app", "admin"]) {
            const database = db.getSiblingDB(name);
            if (database.getUser("app")) database.updateUser("app", account);
            else database.createUser({user: "app", ...account});
        }'
    mongod --dbpath /data/db --shutdown >/dev/null
    echo "$account" >$marker
fi
exec mongod "$@" --auth --bind_ip_all --port "$PORT"
