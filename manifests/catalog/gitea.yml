manifest: {format: 1}

recipe:
  name: gitea
  version: "28.4.0"
  reviewed: "2026-12-30"
  supported_until: "2027-03-31"
  untried: true
  title: Gitea
  description: Git repositories with issues, pull requests and wikis
  questions:
    - {name: ADMIN_USER, prompt: The administrator's user name, default: admin}
    - {name: ADMIN_EMAIL, prompt: The administrator's email address}
    - {name: ADMIN_PASSWORD, prompt: The administrator's password (at least 8 characters), password: true}
  first_steps: |
    Sign in at ${URL} as ${ADMIN_USER}, and add users under Site Administration.
    Clone and push with that address; SSH is turned off.
    Even public repositories need a sign-in, until you set REQUIRE_SIGNIN_VIEW to false.
    For email and other options, put sections of app.ini in the setting EXTRA_CONFIG.

application:
  name: gitea
  backup_first: true
  keep: [data/]
  # Gitea reads JWT_SECRET as 32 bytes in Base64 without padding, which takes 43 characters.
  secrets: {SECRET_KEY: "alphanumeric:64", INTERNAL_TOKEN: "alphanumeric:64", JWT_SECRET: "alphanumeric:43"}
  tools: {git: "2"}
  downloads:
    - url: https://dl.gitea.com/gitea/28.4.0/gitea-28.4.0-linux-amd64
      sha256: 154e775bd6bb589fc14cd93a689d8fbc64090aaa3ec537f0e3af298b13c6d386
      to: bin/gitea
      architecture: x86_64
    - url: https://dl.gitea.com/gitea/28.4.0/gitea-28.4.0-linux-arm64
      sha256: 5f8aad6a9fdb115170afc6691cb7dcb5f492dea82c5224385622cff093f66dbb
      to: bin/gitea
      architecture: aarch64
  env: {PUBLIC_URL: "${{app.url}}"}
  files:
    gitea: |
      #!/bin/sh
      exec "$HOME/bin/gitea" --config /tmp/app.ini "$@"
  templates:
    /tmp/app.ini: |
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
      REQUIRE_SIGNIN_VIEW = ${REQUIRE_SIGNIN_VIEW:-true}
      [openid]
      ENABLE_OPENID_SIGNIN = false
      [session]
      PROVIDER = db
      [cron.update_checker]
      ENABLED = false
      [log]
      LEVEL = Warn
      ${EXTRA_CONFIG:-}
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
