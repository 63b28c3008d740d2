manifest: {format: 1}
recipe:
  name: changedetection
  version: &version "0.60.10"
  description: Watches web pages, and notifies you when they change
  questions:
    - {name: ADMIN_PASSWORD, prompt: The password for signing in, password: true}
  first_steps: |
    Sign in at ${URL} and add a page to watch. Pages that need JavaScript cannot be read.
    To change the password, run `pm env set ${APP} ADMIN_PASSWORD`.
application:
  name: changedetection
  backup_first: true
  secrets: {PASSWORD_SALT: "hex:64"} # a new salt at each start would end all sessions
  keep: [data]
  env:
    VERSION: *version
    DEPENDENCIES_BEFORE: "2026-12-28" # pins the dependencies; move it forward with the version
    BASE_URL: ${{app.url}}
    USE_X_SETTINGS: "1" # trusts the router's X-Forwarded headers
    DISABLE_VERSION_CHECK: "true" # it would also report usage
    LOGGER_LEVEL: WARNING
  prepare:
    runtime: {plugin: paasmaker.runtime.python, version: "3.11"}
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - python -m venv .venv
            - .venv/bin/pip install --quiet pip==26.3.1 # older ones cannot select by date
            - .venv/bin/pip install --quiet --uploaded-prior-to "$DEPENDENCIES_BEFORE" "changedetection.io==$VERSION"
            - |
              cat > start.py <<'END'
              import base64, hashlib, os

              # A password from the environment cannot be turned off on the settings page.
              salt = bytes.fromhex(os.environ.pop("PASSWORD_SALT"))
              key = hashlib.pbkdf2_hmac("sha256", os.environ.pop("ADMIN_PASSWORD").encode(), salt, 100_000)
              os.environ["SALTED_PASS"] = base64.b64encode(salt + key).decode()
              os.execvp("changedetection.io", ["changedetection.io", "-d", "/app/data"])
              END
  release:
    commands:
      # Otherwise, the first start adds examples that poll other people's sites.
      - |
        test -e data/changedetection.json || python - <<'END'
        from changedetectionio import __version__
        from changedetectionio.store import ChangeDetectionStore

        ChangeDetectionStore("/app/data", include_default_watches=False, version_tag=__version__)
        END
instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.python
      version: "3.11"
      parameters: {launch_command: python start.py, start_timeout: 120}
    health: {path: /login, interval: 10s, timeout: 5s}
