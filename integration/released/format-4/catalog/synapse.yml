manifest: {format: 1}

recipe:
  name: synapse
  version: &version "1.163.2"
  description: A Matrix server for team chat, used with clients such as Element
  questions:
    - {name: ADMIN_USER, prompt: The administrator's user name (in lower case), default: admin}
    - {name: ADMIN_EMAIL, prompt: The administrator's email address}
    - {name: ADMIN_PASSWORD, prompt: The administrator's password, password: true}
  first_steps: |
    In a Matrix client, choose the homeserver ${URL} and sign in as ${ADMIN_USER}.
    User IDs end with this hostname, even if you add a domain later. Federation is turned off.
    Add users with Synapse's admin API (PUT /_synapse/admin/v2/users/USER_ID), or with a tool that uses it.
    For email and other options, put keys of homeserver.yaml in the setting EXTRA_CONFIG.

application:
  name: synapse
  backup_first: true
  keep: [data/]
  secrets: {MACAROON_SECRET: "alphanumeric:64", FORM_SECRET: "alphanumeric:64"}
  env:
    VERSION: *version
    DEPENDENCIES_BEFORE: "2026-12-28" # pins the dependencies; move it forward with the version
    PUBLIC_URL: ${{app.url}}
    SERVER_NAME: ${{app.hostname}}
  prepare:
    runtime: {plugin: paasmaker.runtime.python, version: "3.11"}
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - python -m venv .venv
            - .venv/bin/pip install --quiet pip==26.3.1 # older ones cannot select by date
            - >-
              .venv/bin/pip install --quiet --only-binary matrix-synapse --uploaded-prior-to "$DEPENDENCIES_BEFORE"
              "matrix-synapse==$VERSION" psycopg2-binary
            - |
              # Synapse reads its settings only from a file, so this script writes one for every command.
              cat > configure.py <<'END'
              import pathlib, yaml
              from os import environ as env
              # The server's name is part of every user ID, so the release command saves the first one.
              saved_name = pathlib.Path("data/server-name")
              config = {
                  "server_name": saved_name.read_text() if saved_name.exists() else env["SERVER_NAME"],
                  "public_baseurl": env["PUBLIC_URL"],
                  "listeners": [{
                      "type": "http", "port": int(env.get("PORT", 8008)), "bind_addresses": ["0.0.0.0"],
                      "x_forwarded": True, "resources": [{"names": ["client"]}],
                  }],
                  # Synapse asks for the locale C, but a service has the locale of its server.
                  "database": {"name": "psycopg2", "allow_unsafe_locale": True, "args": {"dsn": env["DATABASE_URL"]}},
                  "media_store_path": "data/media",
                  "signing_key_path": "data/signing.key",
                  "macaroon_secret_key": env["MACAROON_SECRET"],
                  "form_secret": env["FORM_SECRET"],
                  "enable_registration": False,
                  "report_stats": False,
                  "federation_domain_whitelist": [],
                  "trusted_key_servers": [],
                  "log_config": "logging.yaml",
              }
              config.update(yaml.safe_load(env.get("EXTRA_CONFIG", "")) or {})
              pathlib.Path("/tmp/homeserver.yaml").write_text(yaml.safe_dump(config))
              END
            - |
              cat > logging.yaml <<'END'
              version: 1
              disable_existing_loggers: false
              formatters: {plain: {format: "%(levelname)s %(name)s: %(message)s"}}
              handlers: {console: {class: logging.StreamHandler, formatter: plain}}
              root: {level: WARNING, handlers: [console]}
              END
            - |
              # Synapse's own command for new users needs a running server.
              cat > create-admin.py <<'END'
              import contextlib, pathlib, psycopg2
              from os import environ as env
              from synapse.app import homeserver
              from synapse.util.threepids import validate_email
              from twisted.internet import task

              def has_users():
                  with contextlib.closing(psycopg2.connect(env["DATABASE_URL"])) as database:
                      try:
                          cursor = database.cursor()
                          cursor.execute("select 1 from users limit 1")
                          return cursor.rowcount > 0
                      except psycopg2.errors.UndefinedTable:
                          return False

              async def create_admin(reactor):
                  email = validate_email(env["ADMIN_EMAIL"])
                  server = homeserver.create_homeserver(homeserver.load_or_generate_config(["-c", "/tmp/homeserver.yaml"]))
                  server.setup()
                  pathlib.Path("data/server-name").write_text(server.hostname)
                  hashed = await server.get_auth_handler().hash(env["ADMIN_PASSWORD"])
                  await server.get_registration_handler().register_user(
                      env["ADMIN_USER"], hashed, admin=True, by_admin=True, bind_emails=[email])

              if not has_users():
                  task.react(create_admin)
              END
  release:
    commands:
      - test -s data/signing.key || generate_signing_key -o data/signing.key
      - python configure.py
      - python create-admin.py

instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.python
      version: "3.11"
      parameters:
        # Synapse migrates its database when it starts.
        launch_command: sh -c 'python configure.py && exec python -m synapse.app.homeserver -c /tmp/homeserver.yaml'
        start_timeout: 300
    health: {path: /health, interval: 10s, timeout: 5s}
    timeouts: {answer: 5m}   # clients wait for new messages in long requests

services:
  - {name: db, plugin: paasmaker.service.postgres}
