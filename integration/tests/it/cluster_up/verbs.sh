# Runs the verbs of the reference with the client alone. These steps follow those of client.sh.
. "${BASH_SOURCE%/*}/client.sh"
reference=${BASH_SOURCE%/*}/../../../../docs/reference/commands.md

# `refused TEXT VERB...`: a verb that cannot succeed on this cluster gets as far as its refusal.
refused() { fails pm "${@:2}" </dev/null | has "$1"; }

projects() {
    pm app new site --from static
    pm app validate site
    mkdir page && echo hello >page/index.html
    pm init page
    pm install
    pm deploy site
    pm deploy page
    pm status site
    BROWSER=true pm open site | has site
    BROWSER=true pm console | has http
}

settings() {
    echo GREETING=hello >settings.env
    pm env import site settings.env --yes
    pm env get site GREETING | has hello
    pm env set site COLOR=red --yes
    pm env list site | has COLOR
    pm env export site | has COLOR
    pm env pull site pulled.env
    has hello <pulled.env
    pm env unset site COLOR --yes
    pm set site
    pm keep site
    refused 'add `--approver' protect site
    pm app export site >site.yml
    pm app apply site.yml --yes
}

releases() {
    pm release list site
    pm release show site
    refused 'no release 99' release rehearse site 99
    pm release rehearsals site | has 'No rehearsals'
    echo session=abc | pm release login site
    pm rollback site --yes
    pm release start site 1 --yes
    pm release stop site 1 --yes
    pm release deregister site 1 --yes
    pm release promote site 2 --yes
    pm restart site --yes
    pm scale site web=1 --yes
    pm stop site --yes
    pm start site --yes
    pm app exec site -- echo inside | has inside
    pm why site
    pm top --once
    pm job list
    pm job show 1
    pm job follow 1
    refused 'already ended' job abort 1
}

crons() {
    pm cron add site ping '0 0 1 1 *' --uri / --yes
    pm cron list site | has ping
    pm cron run site ping
    pm cron history site | has ping
    pm cron follow 1
    pm cron log 1
    refused 'already ended' cron abort 1
    pm cron suspend site ping
    pm cron resume site ping
    pm cron remove site ping --yes
}

repositories() {
    git -C site init --quiet --initial-branch main
    git -C site add .
    git -C site -c user.name=Ada -c user.email=ada@example.com commit --quiet --message first
    (cd site && pm repository remote site && git push paasmaker main)

    # The repository stays connected, although nothing listens on its port.
    refused 'from its repository' repository connect site http://127.0.0.1:1/site.git --yes
    refused 'has no line' repository credentials site --yes
    pm repository previews site COLOR=blue --dry-run
    pm repository show site | has site.git
    refused site.git repository fetch site
    pm repository disconnect site
}

services() {
    pm service show shop db
    refused 'no session of process' service end-session shop db 1
    pm service set shop db work_mem=8MB --yes
    echo "select 1;" | pm service shell shop db --read-only
    pm service revoke shop db
    pm service export shop db >dump.sql
    has 'first row' <dump.sql
    echo 'create table imported (note text);' | pm service import shop db --no-backup
    pm service backup shop db
    pm service restore shop db --file dump.sql --yes
    pm service rotate shop db --dry-run
    pm service restart shop db

    pm service create site files --plugin filesystem --yes
    pm service list | has files
    pm service export site files >files.tar
    refused directory service attach page files --of site --yes
    pm service attach page db --of shop --yes
    pm service detach page db --yes
    refused error service clone site page files --yes
    refused node service move site files --to 9 --yes
    pm service standby site files --off
    refused 'no standby' service takeover site files --yes
    refused error service upgrade site files --yes
    pm service detach site files --yes
    refused 'uses `files`' service delete site files --yes

    refused 'nothing is mounted' service offer add shared --plugin paasmaker.service.filesystem --path /srv
    pm service offer list | has shared
    refused 'nothing is mounted' service offer check shared
    pm service offer remove shared
}

traffic() {
    pm domain add site site.localhost --yes
    pm domain list site | has site.localhost
    pm domain check site site.localhost | has DNS
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=site.localhost \
        -addext subjectAltName=DNS:site.localhost -keyout site.key -out site.pem
    pm domain cert add site.pem --key site.key
    pm domain cert list | has site.localhost
    pm domain cert remove site.localhost
    pm domain cert authority cluster
    pm domain cert root | has CERTIFICATE
    pm domain cert dns
    pm domain remove site site.localhost --yes

    pm route list | has site
    echo 'a long password' | pm route access password site ada --yes
    pm route access login site off --yes
    pm route access allow site 10.0.0.0/8 --yes
    pm route access block site 10.0.0.1 --yes
    pm route access open site /health --yes
    pm route access preflights site on --yes
    pm route access show site | has ada
    pm route maintenance on site --page page/index.html --yes
    pm route maintenance show site
    pm route maintenance off site --yes
    pm route error-page set site page/index.html --yes
    pm route error-page list site | has 503
    pm route error-page remove site --yes
}

# Nothing listens on the port of these receivers.
notifications() {
    pm app log-drain add site http://127.0.0.1:1 --yes
    pm app log-drain list site
    pm app log-drain remove site 1 --yes
    echo http://127.0.0.1:1/hook | pm notify add webhook
    pm notify list | has webhook
    refused 127.0.0.1 notify test 1
    pm notify remove 1
    pm notify mail-server smtp://127.0.0.1:1 --from pm@example.com
    pm notify heartbeat --off
}

accounts() {
    pm user invite ada --role viewer --whole-cluster
    pm user list | has ada
    pm user role ada developer
    pm user show ada | has developer
    ssh-keygen -qt ed25519 -N '' -f ada
    pm user key add ada.pub --user ada
    pm user key list | has ada
    pm user key remove "$(pm user key list | awk '$2 == "ada" { print $1 }')"
    pm user groups
    pm user provider
    pm user second-factor | has optional
    pm user remove ada --yes
    pm user token create robot --whole-cluster
    pm user token list | has robot
    pm user token revoke robot
    pm user audit | has robot
    pm user mcp <<'END' | has site
{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"inspect","arguments":{"arguments":["status"]}}}
END
}

workspaces() {
    pm workspace create staging
    pm workspace set staging --env COLOR=green
    pm workspace limit staging --instances 5
    pm workspace list | has staging
    pm workspace usage
    pm app recovery
    echo secret | pm workspace registry add 127.0.0.1:1 --username ada
    pm workspace registry list | has ada
    pm workspace registry remove 127.0.0.1:1
    pm app publish page --to staging --dry-run
    pm workspace delete staging --yes
    pm app delete page --yes
    pm app undelete page --yes
}

machines() {
    pm cluster firewall allow 10.0.0.0/8
    pm cluster firewall remove 10.0.0.0/8
    pm cluster firewall close
    pm cluster firewall open
    pm cluster encrypt --off
    pm cluster isolate show
    pm cluster isolate open 127.0.0.1:1
    pm cluster isolate close 127.0.0.1:1
    pm cluster isolate exempt page
    pm cluster isolate include page
    pm cluster disk
    # The exit code 3 reports problems, such as a missing backup.
    pm cluster status || [ $? = 3 ]
    pm cluster check || [ $? = 3 ]
    refused 'no node 9' cluster reboot 9 --yes
    pm cluster rebalance
    pm cluster token
    pm cluster hostname
    pm cluster bucket
    pm cluster backup --skip-services - >cluster.tar
    pm cluster what-if lose 1
    pm cluster runtime list
    refused 'is not one of' cluster runtime add cobol
    refused 9 cluster remove 9
    pm node list
    pm node show 1
    pm node stop-workers 1
    pm node undrain 1
    refused 9 node address 9 10.0.0.9
    refused 'no node 9' node drain 9
    refused 'no node 9' node remove 9
    refused 'node 9' node readmit 9
}

leave() {
    pm user token create laptop --role admin --whole-cluster >token 2>advice
    pm user logout
    # shellcheck disable=SC2091 # runs the advised command
    $(grep -o 'pm login .*' advice) <token
    pm cluster uninstall one --yes | has /var/lib/paasmaker
}

every_verb_has_run() {
    local verb missing=
    local needs_linux='dev|agent|cluster init|cluster recover|node room|service force-primary'
    while read -r verb; do
        grep -qE "^$verb( |$)" verbs || missing+="pm $verb; "
    done < <(sed -nE 's/^- `pm ([a-z -]*[a-z])( [<[].*)?`: .*/\1/p' "$reference" | grep -vxE "$needs_linux")
    equal "$missing" ''
}
