manifest:
  format: 1

application:
  name: example
  env:
    NODE_ENV: production
  prepare:
    runtime: {plugin: paasmaker.runtime.node, version: latest}
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - if [ -f package-lock.json ]; then npm ci --omit=dev; else npm install --omit=dev; fi
  release:
    commands:
      - node server.js migrate

instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.node
      version: latest
      parameters:
        launch_command: node server.js
    health: {path: /up}
    static: {/static: public/static}

services:
  - name: db
    plugin: paasmaker.service.postgres
