# A real Gitea, for the scenarios that connect a repository.

# Starts Gitea at $forge, with the user `acme` and its $token. It becomes the remote `origin` of this directory.
start_forge() {
    forge=http://git.example.com:3000
    echo "$own_address git.example.com" >>"$work/hosts"
    mkdir -p "$work/gitea/custom/conf"
    cat >"$work/gitea/custom/conf/app.ini" <<END
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
ROOT_URL = $forge/
DISABLE_SSH = true
[database]
DB_TYPE = sqlite3
[repository]
ENABLE_PUSH_CREATE_USER = true
DEFAULT_PUSH_CREATE_PRIVATE = false
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[webhook]
ALLOWED_HOST_LIST = *
SKIP_TLS_VERIFY = true
END
    gitea migrate >"$record/gitea.log"
    gitea admin user create --username acme --email acme@example.com --random-password --must-change-password=false
    token=$(gitea admin user generate-access-token --username acme --scopes all --raw | tail -n 1)
    gitea web >>"$record/gitea.log" 2>&1 &
    eventually curl --fail "$forge/api/healthz"

    git remote add origin "${forge/:\/\//://acme:$token@}/acme/shop.git"
    replace "$forge" https://git.example.com
}

gitea() {
    USER=root GITEA_WORK_DIR=$work/gitea "$tools/gitea/bin/gitea" "$@"
}

# Usage: open_pull_request BRANCH TITLE. Commits all changes to a new branch, and returns to the main branch.
open_pull_request() {
    git switch --quiet --create "$1"
    git add .
    git commit --quiet --message "$2"
    git push --quiet origin "$1"
    git switch --quiet main
    eventually curl --fail --header "Authorization: token $token" "$forge/api/v1/repos/acme/shop/pulls" \
        --json "{\"base\": \"main\", \"head\": \"$1\", \"title\": \"$2\"}"
}
