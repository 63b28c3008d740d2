# The first process in a scenario's namespaces. scenario.py sets the variables that are not set here.
set -euo pipefail
export -n work program scenario record network repository tools
library=$repository/scripts/guides.d/library
files=${scenario%.sh}
. "$library/page.sh"
. "$library/network.sh"
. "$library/servers.sh"
. "$library/fixtures.sh"
. "$library/forge.sh"
. "$library/registry.sh"

# The reader's computer.
export HOME=$work/home LANG=C.UTF-8 TZ=UTC USER=you PYTHONDONTWRITEBYTECODE=1
chmod 755 "$work"
mkdir "$work/bin" "$HOME"
ln -s "$program" "$work/bin/pm"
hostname laptop
cd "$HOME"
git config --global user.name You
git config --global user.email you@example.com
git config --global init.defaultBranch main

# ssh ignores $HOME, and must not use the keys of the real user.
printf '#!/bin/sh\nexec /usr/bin/ssh -F %s "$@"\n' "$work/ssh_config" >"$work/bin/ssh"
chmod +x "$work/bin/ssh"
cat >"$work/ssh_config" <<END
User root
BatchMode yes
LogLevel error
StrictHostKeyChecking no
UserKnownHostsFile /dev/null
IdentityFile $work/key
IdentityFile $HOME/.ssh/id_ed25519
END

replace_in_output "$program" /usr/local/bin/pm
replace_in_output "$HOME" /home/you
replace_in_output "$repository" /home/you/paasmaker

[ "$network" = host ] || create_network
trap stop_host_server EXIT
# The trace has only the scenario's own commands, because functions do not inherit this trap.
exec {trace}>&2
trap 'echo "+ ${BASH_COMMAND%%$'\''\n'\''*}" >&$trace' DEBUG
eval "$(<"$scenario")"
trap - DEBUG
