# Measures throughput under load. counts.sh has the same functions.
rounds=${ROUNDS:-7} seconds=${SECONDS_EACH:-2}
require wrk

# Each measurement appends its rate to the file `results/SERIES`.
requests() { # series url [application]
    local host=web.${3:-nginx}.default.localhost
    wait_for_page "$2" "$host"
    quietly on front wrk -t1 -c32 -d"${seconds}s" -H "Host: $host" "$2"
    if grep -q 'Non-2xx\|Socket errors' output; then fail "requests to $2 failed ($1)"; fi
    awk '/^Requests\/sec/ { print $2 }' output >>"results/$1"
}

queries() { # series pgbench-command…
    quietly "${@:2}" --no-vacuum --select-only --client 4 --time "$seconds"
    awk '/^tps/ { print $3 }' output >>"results/$1"
}

median() { sort -g | awk '{ value[NR] = $1 } END { print (value[int((NR + 1) / 2)] + value[int(NR / 2) + 1]) / 2 }'; }

row() { # series description baseline-series description
    local shares
    shares=$(paste "results/$1" "results/$3" | awk '{ print $1 / $2 }' | sort -g)
    printf '| %s | %.0f | %s | %.0f | %.2f | %.2f to %.2f |\n' "$2" "$(median <"results/$1")" "$4" \
        "$(median <"results/$3")" "$(median <<<"$shares")" "$(head -n 1 <<<"$shares")" "$(tail -n 1 <<<"$shares")"
}

heading() {
    echo '| path | per second | compared with | per second | share | rounds |'
    echo '| --- | ---: | --- | ---: | ---: | --- |'
}
