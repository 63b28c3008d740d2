# A web application of one file. It needs python3 and nothing else, and shows what a process is given.
manifest:
  format: 1

application:
  name: guestbook
  env:
    GREETING: "Welcome"
  prepare:
    runtime: {plugin: paasmaker.runtime.shell, version: 1}
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - python3 -m ast app.py > /dev/null
            - echo "checked app.py"
            - echo "prepared" > prepared.txt

instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters:
        launch_command: "python3 -u app.py --port=%(port)d"
        start_timeout: 20
    startup:
      - plugin: paasmaker.startup.shell
        parameters:
          commands:
            - echo "starting instance $PM_INSTANCE of $PM_INSTANCE_TYPE"
            - echo "$PM_INSTANCE" > startup.txt
    hostnames: [guestbook.localhost]
    health:
      path: /up
    stop: {signal: TERM, grace: 30s}

services:
  - name: variables
    plugin: paasmaker.service.parameters
    parameters:
      title: Guestbook
      entries_per_page: 20
