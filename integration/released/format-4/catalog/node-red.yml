manifest: {format: 1}
recipe:
  name: node-red
  version: &version "5.0.7"
  description: Connects devices and services with flows that you draw in the browser
  questions:
    - {name: ADMIN_USER, prompt: The administrator's user name, default: admin}
    - {name: ADMIN_PASSWORD, prompt: The administrator's password, password: true}
  first_steps: |
    Sign in at ${URL} as ${ADMIN_USER}. To change the password, run `pm env set ${APP} ADMIN_PASSWORD`.
    Only the editor needs a login: HTTP endpoints and dashboards that your flows create are public.
application:
  name: node-red
  backup_first: true
  secrets: {CREDENTIAL_SECRET: "hex:64"}
  keep: [data]
  env:
    VERSION: *version
    DEPENDENCIES_BEFORE: "2026-12-28" # pins the dependencies; move it forward with the version
    NODE_ENV: production
    PUBLIC_URL: ${{app.url}} # for flows that link to themselves
  prepare:
    runtime: {plugin: paasmaker.runtime.node, version: "24"}
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - npm install --prefix . --ignore-scripts --no-audit --no-fund --before "$DEPENDENCIES_BEFORE" "node-red@$VERSION"
            - |
              cat > settings.js <<'END'
              // Node-RED stores no users, so the settings always decide the login.
              const username = process.env.ADMIN_USER;
              const password = require("bcryptjs").hashSync(process.env.ADMIN_PASSWORD, 10);
              const credentialSecret = process.env.CREDENTIAL_SECRET;
              // Flows and the programs that they start can read the environment.
              delete process.env.ADMIN_PASSWORD;
              delete process.env.CREDENTIAL_SECRET;

              module.exports = {
                uiPort: process.env.PORT,
                adminAuth: {type: "credentials", users: [{username, password, permissions: "*"}]},
                credentialSecret,
                flowFile: "flows.json",
                // Without this, the variables of flows are lost at each restart.
                contextStorage: {default: {module: "localfilesystem"}},
                functionExternalModules: true,
                httpServerOptions: {"trust proxy": 1},
                telemetry: {enabled: false, updateNotification: false},
              };
              END
instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.node
      version: "24"
      parameters:
        launch_command: node-red --settings /app/settings.js --userDir /app/data
        start_timeout: 120
    health: {path: /auth/login, interval: 5s, timeout: 5s}
