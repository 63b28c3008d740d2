manifest: {format: 1}

recipe:
  name: gitea
  version: &version "1.25.5"
  description: Git repositories with issues, pull requests and wikis
  questions:
    - {name: ADMIN_USER, prompt: The administrator's user name, default: admin}
    - {name: ADMIN_EMAIL, prompt: The administrator's email address}
    - {name: ADMIN_PASSWORD, prompt: The administrator's password (at least 8 characters), password: true}
  first_steps: |
    Sign in at ${URL} as ${ADMIN_USER}, and add users under Site Administration.
    Clone and push with that address; SSH is turned off.
    For email and other options, put sections of app.ini in the setting EXTRA_CONFIG.

application:
  name: gitea
  backup_first: true
  keep: [data/]
  # Gitea reads JWT_SECRET as 32 bytes in Base64 without padding, which takes 43 characters.
  secrets: {SECRET_KEY: "alphanumeric:64", INTERNAL_TOKEN: "alphanumeric:64", JWT_SECRET: "alphanumeric:43"}
  env: {VERSION: *version, PUBLIC_URL: "${{app.url}}"}
  prepare:
    runtime: {plugin: paasmaker.runtime.python, version: "3.11"}
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - python -m venv /tmp/installer
            - /tmp/installer/bin/pip install --quiet --disable-pip-version-check py-rattler==0.30.0
            - |
              # conda-forge's build, together with the Git that it needs.
              RATTLER_CACHE_DIR=/cache/rattler /tmp/installer/bin/python <<'END'
              import asyncio, os, rattler
              async def main():
                  wanted = [f"gitea =={os.environ['VERSION']}"]
                  packages = await rattler.solve(["conda-forge"], wanted, virtual_packages=rattler.VirtualPackage.detect())
                  await rattler.install(packages, os.path.abspath("conda"), show_progress=False)
              asyncio.run(main())
              END
            - |
              # Gitea reads its settings only from a file, so this wrapper writes one for every command.
              cat > gitea <<'END'
              #!/bin/sh
              set -eu
              cat > /tmp/app.ini <<INI
              WORK_PATH = $HOME/data
              [server]
              ROOT_URL = $PUBLIC_URL/
              HTTP_PORT = ${PORT:-3000}
              DISABLE_SSH = true
              LFS_START_SERVER = true
              LFS_JWT_SECRET = $JWT_SECRET
              [database]
              DB_TYPE = postgres
              HOST = $DB_HOST
              NAME = $DB_NAME
              USER = $DB_USER
              PASSWD = $DB_PASSWORD
              [security]
              INSTALL_LOCK = true
              SECRET_KEY = $SECRET_KEY
              INTERNAL_TOKEN = $INTERNAL_TOKEN
              [oauth2]
              JWT_SECRET = $JWT_SECRET
              [service]
              DISABLE_REGISTRATION = true
              [openid]
              ENABLE_OPENID_SIGNIN = false
              [session]
              PROVIDER = db
              [cron.update_checker]
              ENABLED = false
              [log]
              LEVEL = Warn
              ${EXTRA_CONFIG:-}
              INI
              PATH="$HOME/conda/bin:$PATH" exec "$HOME/conda/bin/gitea" --config /tmp/app.ini "$@"
              END
              chmod +x gitea
  release:
    commands:
      - ./gitea migrate
      - users=$(./gitea admin user list --admin)
      # The list has only its heading at first. Gitea accepts a password only as an argument.
      - >-
        grep -q '^[0-9]\+ .*@' <<< "$users" || ./gitea admin user create --admin --must-change-password=false
        --username "$ADMIN_USER" --email "$ADMIN_EMAIL" --password "$ADMIN_PASSWORD"

instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters: {launch_command: ./gitea web, start_timeout: 120}
    health: {path: /api/healthz, interval: 10s, timeout: 5s}
    timeouts: {answer: 10m}   # a large push or an import responds late

services:
  - name: db
    plugin: paasmaker.service.postgres
    env: {DB_HOST: "{hostname}:{port}", DB_NAME: "{database}", DB_USER: "{username}", DB_PASSWORD: "{password}"}
