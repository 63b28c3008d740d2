#!/bin/bash
# Runs at each boot of the test's machine, which is switched off afterwards.
set -euo pipefail
within_a_minute() {
    for _ in $(seq 120); do "$@" >/dev/null 2>&1 && return; sleep 0.5; done
    "$@"
}
of_instance() { pm status worker --format json | grep -m 1 -oP "\"$1\": ?\K[0-9]+"; }
has_started_twice() { [ "$(pm logs worker | grep -c started)" = 2 ]; }

if [ -e /root/worker ]; then
    within_a_minute has_started_twice
    pm logs worker
    echo "restarts: $(of_instance restarts)"
    exit
fi

mkdir /root/worker
cd /root/worker
cat >worker.sh <<'END'
trap 'sleep 3; : </dev/tcp/10.0.0.1/4250 && echo "got USR1, and the network is up"; exit 0' USR1
echo started
while :; do sleep 0.1; done
END
cat >manifest.yml <<'END'
manifest: {format: 1}
application: {name: worker}
instances:
  - name: worker
    standalone: true
    stop: {signal: USR1, grace: 20s}
    runtime: {plugin: paasmaker.runtime.shell, version: 1, parameters: {launch_command: bash worker.sh}}
END
pm cluster init --advertise 10.0.0.1:4250 >/dev/null
systemctl enable --now paasmaker
within_a_minute pm node show 1
pm deploy
pid=$(of_instance pid)

systemctl stop paasmaker
systemctl start paasmaker
systemctl restart paasmaker
within_a_minute pm node show 1
kill -0 "$pid"
echo "the same process runs"
