manifest:
  format: 1

application:
  name: example
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - sh build.sh

instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.static
      version: 1
      parameters:
        document_root: dist
