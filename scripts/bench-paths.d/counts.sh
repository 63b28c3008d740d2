# Counts the servers' work for a fixed number of requests. rates.sh has the same functions.
# The requests are sent one at a time, because under load the machine's speed decides how many share a wakeup.
rounds=1 total=${REQUESTS:-2000}
[[ $total =~ ^[1-9][0-9]*$ ]] || usage
require perf h2load python3

# Each measurement writes the cells of its row to the file `results/SERIES`. The caller may name `ignored` programs.
count() { # series cluster|baseline client-command…
    local pids
    pids=$(ip netns pids "$namespace-front" && ip netns pids "$namespace-back")
    # perf mounts tracefs if the machine has not, and would leave it mounted.
    quietly on front unshare --mount python3 "$files/count.py" --output "results/$1" --side "$2" --requests "$total" \
        --pids "$pids" --agents "${agents[*]}" --ignored "${ignored:-}" -- "${@:3}"
}

requests() { # series url [application]
    local host=web.${3:-nginx}.default.localhost side=baseline
    local client=(h2load --h1 --connection-inactivity-timeout 30 --header ":authority: $host" "$2")
    [ -z "${3:-}" ] || side=cluster
    wait_for_page "$2" "$host"
    # The first requests start workers and fill pools.
    quietly on front "${client[@]}" --requests 20
    count "$1" $side "${client[@]}" --requests "$total"
    grep -q "^status codes: $total 2xx" output || fail "requests to $2 failed ($1)"
}

# The client waits for a line before and after pgbench, so that the start and end of its sandbox are not counted.
queries() { # series pgbench-command…
    local client input side=baseline
    [ "$2" != pgbench_in ] || side=cluster
    mkfifo client.in
    before='echo waiting; read line;' after='; echo "exit code $?"; read line' \
        "${@:2}" --no-vacuum --select-only --transactions "$total" >client.out 2>&1 <client.in &
    client=$!
    exec {input}>client.in
    wait_for grep -q ^waiting client.out
    count "$1" $side sh -c "echo 1<>client.in; tail -n +1 -f --pid $client client.out | sed '/^exit code/q'"
    grep -q '^exit code 0' output || fail "pgbench failed ($1)"
    echo >&"$input"
    exec {input}>&-
    wait "$client"
    rm client.in
}

row() { # series description baseline-series description
    echo "| $2 | $(<"results/$1") |"
    echo "| … compared with $4 | $(<"results/$3") |"
}

heading() {
    echo '| per request | woken | system calls | switches | allocations | instructions | calls/switches by program |'
    echo '| --- | ---: | ---: | ---: | ---: | ---: | --- |'
}
