manifest: {format: 1}
recipe:
  name: bugsink
  version: &version "2.6.2"
  reviewed: "2026-12-30"
  supported_until: "2027-06-30"
  title: Bugsink
  description: Collects the errors of your applications, sent by the Sentry SDKs
  questions:
    - {name: ADMIN_EMAIL, prompt: The administrator's email address}
    - {name: ADMIN_PASSWORD, prompt: The administrator's password, password: true}
  first_steps: |
    Sign in at ${URL} as ${ADMIN_EMAIL}. Create a team and a project to get a DSN.
    For alerts by email, set EMAIL_HOST, EMAIL_HOST_USER, EMAIL_HOST_PASSWORD and DEFAULT_FROM_EMAIL with `pm env set ${APP} NAME`.
application:
  name: bugsink
  backup_first: true
  secrets: {SECRET_KEY: "alphanumeric:64"}
  env:
    VERSION: *version
    DEPENDENCIES_BEFORE: "2026-12-28" # pins the dependencies; move it forward with the version
    BASE_URL: ${{app.url}}
    ALLOWED_HOSTS: "*" # the router forwards only this application's hostnames
    USER_REGISTRATION: CB_ADMINS # by invitation only
    PHONEHOME: "false"
  prepare:
    runtime: {plugin: paasmaker.runtime.python, version: "3.11"}
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - python -m venv .venv
            - .venv/bin/pip install --quiet pip==26.3.1 # older ones cannot select by date
            - .venv/bin/pip install --quiet --uploaded-prior-to "$DEPENDENCIES_BEFORE" "bugsink==$VERSION" "psycopg[binary]"
            # This template takes its settings from the environment.
            - .venv/bin/bugsink-create-conf --template docker --output-file bugsink_conf.py
            - |
              cat >> bugsink_conf.py <<'END'

              SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
              SESSION_COOKIE_SECURE = CSRF_COOKIE_SECURE = BUGSINK["BASE_URL"].startswith("https:")
              SNAPPEA["WAKEUP_CALLS_DIR"] = "/app/wakeup"  # below /tmp, each task logs a warning
              END
  release:
    commands:
      - bugsink-manage migrate --verbosity=0
      - |
        bugsink-manage shell --no-imports <<'END'
        import os
        from django.contrib.auth import get_user_model

        users, email = get_user_model().objects, os.environ["ADMIN_EMAIL"]
        if not users.exists():
            users.create_superuser(email, email, os.environ["ADMIN_PASSWORD"])
        END
instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.python
      version: "3.11"
      parameters:
        # The server and the worker share a queue in local files, so they run in one instance.
        launch_command: monofy gunicorn --bind=0.0.0.0:%(port)d --workers=2 bugsink.wsgi '|||' bugsink-runsnappea
        start_timeout: 60
    startup:
      - plugin: paasmaker.startup.shell
        parameters: {commands: ["bugsink-manage migrate snappea --database=snappea --verbosity=0"]}
    stop: {grace: 2m} # the worker empties the queue first
    health: {path: /health/ready, interval: 5s, timeout: 5s}
    crons:
      - {name: vacuum, runspec: "17 3 * * *", command: bugsink-manage vacuum, timeout: 1h}
services:
  - {name: db, plugin: paasmaker.service.managedpostgres}
