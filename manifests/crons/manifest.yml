# Web crons: the cluster calls these URIs of the current version, once for each time, and says how it went.
# `pm app validate manifests/crons` prints when; `pm cron run chores clean` does not wait for it.
manifest:
  format: 1

application:
  name: chores

instances:
  - name: web
    quantity: 2
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters:
        launch_command: "python3 -u app.py"
    crons:
      - name: clean
        runspec: "*/5 * * * *"
        uri: /tasks/clean
      - name: report
        runspec: "0 7 * * MON-FRI"
        timezone: Europe/Berlin
        uri: /tasks/report?format=short
        method: POST
        timeout: 10m
        overlap: forbid
        missed: once
        retries: 3
