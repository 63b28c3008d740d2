# Everything here is wrong on purpose: `pm app validate manifests/invalid` lists all of it at once.
# A test pins every line below; change both together.
manifest:
  format: 2

application:
  name: my_application
  env: {PM_PORT: 80}
  prepare:
    commands:
      - plugin: paasmaker.prepare.shel
        parameters: {commands: [make]}

instances:
  - name: web
    qantity: 2
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters:
        launch_command: "python3 'app.py --port=%(port)d"
        start_timout: 20
    hostnames: ["*", "Example.com", "http://example.com"]
    health: {path: up, interval: soon}
    crons:
      - runspec: "0 0 31 2 *"
        uri: /tasks/clean
        timezone: Mars/Olympus
        overlap: forbidden

  - name: web
    quantity: -1
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters:
        launch_command: "worker --load=50% --port=%(port)d"
    standalone: maybe
    stop: {signal: SIGTREM, grace: 2h}

  - name: site
    runtime:
      plugin: paasmaker.runtime.static
      parameters: {document_root: ../..}
    hostnames: [example.com]

services:
  - name: database
    plugin: my sql
