# The machines, applications and baseline servers of `bench-paths` and `bench-proxies`, in a temporary directory.
# `front` has all roles and runs the clients; `back` is a heart. Each is also the variable with its address.
front=10.65.0.1 back=10.65.0.2
router=http://$front:4253 https_port=4254
responder='location / { return 200 hello; } location /close { keepalive_timeout 0; return 200 hello; }'
# The router logs each request, so nginx does too where it takes the router's place.
access_log='access_log access.log combined buffer=64k;'
tls='ssl_protocols TLSv1.3; ssl_certificate cert.pem; ssl_certificate_key key.pem;'
files=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
postgres=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
namespace=pm-bench-$$
declare -A agents=()

directory=$(mktemp -d)
chmod 755 "$directory"
cd "$directory"
unset "${!PM_@}"
export XDG_CONFIG_HOME=$directory/config LC_ALL=C

# Unlike `ip netns exec`, nsenter leaves /sys/fs/cgroup visible.
on() { nsenter --net="/run/netns/$namespace-$1" "${@:2}"; }
pm() { on front "$program" "$@"; }
fail() { echo "${0##*/}: $1" >&2; tail -n 20 output >&2; exit 1; }
quietly() { "$@" >output 2>&1 </dev/null || fail "\`$*\` failed"; }

wait_for() { # command…
    local deadline=$((SECONDS + 30))
    until "$@" >output 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "\`$*\` still fails after 30 seconds"
        sleep 0.2
    done
}

wait_for_page() { # url host
    wait_for on front curl --fail --insecure --noproxy '*' --max-time 5 -H "Host: $2" -o /dev/null "$1"
}

finish() {
    set +e
    for machine in back front; do
        if [ -n "${agents[$machine]:-}" ]; then
            kill "${agents[$machine]}"
            wait "${agents[$machine]}"
            on $machine "$program" agent --stop --data-dir $machine >/dev/null
        fi
        # A PostgreSQL that is killed leaves its shared memory behind.
        [ ! -d postgres-$machine ] || as_postgres $machine pg_ctl stop --silent --mode immediate
        ip netns pids "$namespace-$machine" | xargs --no-run-if-empty kill -KILL
        ip netns delete "$namespace-$machine"
    done
    rm -rf "$directory"
}
trap finish EXIT
trap 'exit 130' INT TERM

start_agent() { # machine [flags…]
    nsenter --net="/run/netns/$namespace-$1" "$program" agent --data-dir "$1" --name "$1" --tag "machine=$1" \
        --advertise "${!1}:4250" "${@:2}" >"$1.log" 2>&1 &
    agents[$1]=$!
    wait_for pm node show "$1"
}

start_cluster() {
    ip netns add "$namespace-front"
    ip netns add "$namespace-back"
    on front ip link add eth0 type veth peer name eth0 netns "$namespace-back"
    for machine in front back; do
        on $machine ip address add "${!machine}/24" dev eth0
        on $machine ip link set eth0 up
        on $machine ip link set lo up
    done
    # The load fills all cores, which must not look like a dead node.
    quietly pm cluster init --data-dir front --name front --advertise "$front:4250" --node-ttl 10s
    start_agent front --router-https-port $https_port
}

join_back() {
    [ -z "${agents[back]:-}" ] || return 0
    pm cluster token --roles heart 2>/dev/null | sed 's/.* --join //' >token
    start_agent back --roles heart --join-file token
}

nginx_config() { # listen server-directives [http-directives]
    cat <<TEXT
pid nginx-${1% *}.pid;
master_process off;
events {}
http {
  access_log off;
  keepalive_requests 1000000000;
  client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
  ${3:-}
  server { listen $1; $2 }
}
TEXT
}

start_nginx() { # machine listen server-directives [http-directives]
    nginx_config "${@:2}" >nginx.conf
    quietly on "$1" nginx -p "$PWD" -e nginx.log -c nginx.conf
}

start_proxy() { # listen backend [server-directives] [location-directives]
    start_nginx front "$1" "$access_log ${3:-}
        location / { proxy_pass ${scheme:-http}://backend; proxy_http_version 1.1; proxy_set_header Connection '';
            ${4:-} }" \
        "upstream backend { server $2; keepalive 64; keepalive_requests 1000000000; }"
}

make_certificate() {
    [ ! -f cert.pem ] || return 0
    quietly openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem \
        -subj /CN=localhost -addext subjectAltName=DNS:localhost,DNS:web.secure.default.localhost \
        -addext basicConstraints=CA:FALSE
}

# The same pool as that of an instance.
start_php_fpm() {
    local programs=(/usr/sbin/php-fpm*)
    printf '%s\n' '[global]' "error_log = $PWD/php.log" '[pages]' 'user = nobody' "listen = $PWD/php.sock" \
        'pm = ondemand' 'pm.max_children = 10' >php.conf
    quietly on front "${programs[-1]}" --daemonize --fpm-config "$PWD/php.conf"
}

as_postgres() { # machine program [arguments…]
    PGDATA=postgres-$1 on "$1" setpriv --reuid postgres --regid postgres --clear-groups "$postgres/$2" "${@:3}"
}

start_postgres() { # machine
    [ ! -d "postgres-$1" ] || return 0
    install -d -o postgres "postgres-$1"
    quietly as_postgres "$1" initdb --no-sync
    echo "host all all $front/32 trust" >>"postgres-$1/pg_hba.conf"
    make_certificate
    install -o postgres -m 600 cert.pem "postgres-$1/server.crt"
    install -o postgres -m 600 key.pem "postgres-$1/server.key"
    quietly as_postgres "$1" pg_ctl start --log "postgres-$1/log" --options "-h ${!1} -k '' -c ssl=on"
    quietly pgbench_plain "$1" --initialize
}

# PostgreSQL's own TLS is off, unless the caller sets `sslmode`. The caller may also add commands `before` and `after`.
pgbench_script() { # flags…
    echo "${before:-} PGSSLMODE=${sslmode:-disable} $postgres/pgbench $* \"\$DATABASE_URL\" ${after:-}"
}

pgbench_plain() { # machine [flags…]
    DATABASE_URL=postgres://postgres@${!1}/postgres on front sh -c "$(pgbench_script "${@:2}")"
}

pgbench_in() { # application [flags…]
    pm run "$1" -- sh -c "$(pgbench_script "${@:2}")"
}

deploy_responder() { # application machine [key-of-the-type] [key-of-the-manifest]
    mkdir -p "$1"
    nginx_config PORT "$responder" >"$1/nginx.conf"
    [ -f "$1/start" ] || cat >"$1/start" <<TEXT
sed "s/PORT/\$PORT/" nginx.conf >/tmp/nginx.conf
exec $(command -v nginx) -p /tmp -e stderr -c nginx.conf -g 'daemon off;'
TEXT
    cat >"$1/manifest.yml" <<TEXT
manifest: {format: 1}
application: {name: $1}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.shell, version: 1, parameters: {launch_command: sh start}}
    placement: {plugin: paasmaker.placement.default, parameters: {tags: {machine: $2}}}
    ${3:-}
${4:-}
TEXT
    quietly pm deploy "./$1"
}

install_django() {
    [ ! -d django ] || return 0
    quietly python3 -m pip install --target django 'django<6' gunicorn
    cp "$files/page.py" django
    echo 'exec /usr/bin/python3 -m gunicorn --bind ":$PORT" --workers 2 page' >django/start
    (cd django && /usr/bin/python3 page.py)
}

# Runs a page with one query twice: as the application `django-MACHINE`, and by hand.
deploy_django() { # machine port-of-the-one-by-hand
    install_django
    cp -a django "django-$1"
    deploy_responder "django-$1" "$1"
    (cd "django-$1" && HOME=$PWD PORT=$2 on "$1" sh start >"../gunicorn-$1.log" 2>&1 &)
}

# The application, and with it pgbench, always runs on `front`.
deploy_with_database() { # application machine-of-the-database [key-of-the-type]
    deploy_responder "$1" front "${3:-}" 'services: [{name: db, plugin: paasmaker.service.postgres}]'
    if [ -n "${agents[back]:-}" ]; then
        pm service move "$1" db --to "$2" --yes >output 2>&1 || grep -q already output || fail "could not move the database"
    fi
    quietly pgbench_in "$1" --initialize
}
