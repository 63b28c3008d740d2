# Runs on the server. Prints the percentages of its only processor that the agent and the applications get, from
# the first line of its input on.
set -eu
agent=$(systemctl show --property ControlGroup --value paasmaker)
# The busy server must not delay this shell between two readings, so it uses only built-in commands there.
sample() {
    read -r _ agent_time <"/sys/fs/cgroup$agent/cpu.stat"
    read -r _ applications_time </sys/fs/cgroup/paasmaker/cpu.stat
    now=${EPOCHREALTIME/./}
}

echo ready
read -r
sample
agent_before=$agent_time applications_before=$applications_time began=$now
sleep 20
sample
elapsed=$((now - began))
echo $((100 * (agent_time - agent_before) / elapsed)) $((100 * (applications_time - applications_before) / elapsed))
