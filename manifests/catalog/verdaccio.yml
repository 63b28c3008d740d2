manifest: {format: 1}
recipe:
  name: verdaccio
  version: &version "6.10.4"
  reviewed: "2026-12-30"
  supported_until: "2027-06-25"
  title: Verdaccio
  description: A registry for your private npm packages
  questions:
    - {name: ADMIN_USER, prompt: The first user's name, default: admin}
    - {name: ADMIN_PASSWORD, prompt: The first user's password, password: true}
  first_steps: |
    Sign in as ${ADMIN_USER} with `npm login --auth-type=legacy --scope=@company --registry=${URL}`.
    To add a user or change a password, run `pm run ${APP} -- ./set-password NAME`.
application:
  name: verdaccio
  backup_first: true
  keep: [data]
  env:
    VERSION: *version
    DEPENDENCIES_BEFORE: "2026-12-28" # pins patches and dependencies; move it forward with the version
    NODE_ENV: production
    VERDACCIO_PUBLIC_URL: ${{app.url}}
  files:
    # There is no uplink, so a public package can never take the place of a private one.
    config.yaml: |
      storage: data/storage
      auth:
        htpasswd: {file: data/htpasswd, algorithm: bcrypt, max_users: -1} # -1: no registration
      packages:
        "**": {access: $authenticated, publish: $authenticated, unpublish: $authenticated}
      max_body_size: 100mb
      server: {trustProxy: 1}
      web: {gravatar: false}
      log: {type: stdout, format: json, level: warn}
    set-password: |
      #!/bin/bash -e
      [[ $1 =~ ^[A-Za-z0-9._-]+$ ]] || { echo "expected a user name of letters, digits and ._-" >&2; exit 2; }
      IFS= read -rsp "Password: " password || true
      USER_NAME=$1 PASSWORD=${password:?must not be empty} node - <<'SCRIPT'
      const fs = require("fs"), file = "/app/data/htpasswd", {USER_NAME, PASSWORD} = process.env;
      const lines = fs.existsSync(file) ? fs.readFileSync(file, "utf8").split("\n") : [];
      const others = lines.filter(line => line && !line.startsWith(`${USER_NAME}:`));
      const entry = `${USER_NAME}:${require("bcryptjs").hashSync(PASSWORD, 10)}`;
      fs.writeFileSync(`${file}.new`, [...others, entry, ""].join("\n"), {mode: 0o600});
      fs.renameSync(`${file}.new`, file);
      SCRIPT
  prepare:
    runtime: {plugin: paasmaker.runtime.node, version: "24"}
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - npm install --prefix . --ignore-scripts --no-audit --no-fund --before "$DEPENDENCIES_BEFORE" "verdaccio@~$VERSION" bcryptjs@2
  release:
    commands:
      - test -s data/htpasswd || printenv ADMIN_PASSWORD | ./set-password "$ADMIN_USER"
instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.node
      version: "24"
      parameters:
        launch_command: verdaccio --config /app/config.yaml --listen 0.0.0.0:%(port)d
        start_timeout: 60
    health: {path: /-/ping, interval: 5s, timeout: 5s}
