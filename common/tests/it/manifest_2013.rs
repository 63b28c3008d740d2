//! Format 1 is the format of 2013: what was valid there is valid here, unchanged.

use common::application::Program;
use common::manifest::parse;

use crate::samples::spec;

/// Every key of 2013, in the ways that its documentation and samples write them.
const FULL: &str = r#"---
manifest:
  format: 1

application:
  name: foo.Example-1
  tags:
    tag: value
    nested: {list: [1, two], flag: yes}
  prepare:
    runtime:
      plugin: paasmaker.runtime.php
      version: 5.4
    commands:
      - name: install-dependencies
        plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - php composer.phar install
            - echo foo > prepare.txt

instances:
  - name: web
    quantity: 1
    runtime:
      name: web-runtime
      plugin: paasmaker.runtime.shell
      parameters:
        launch_command: "python app.py --port=%(port)d --load=100%%"
        start_timeout: 30
        standalone_wait: 10
      version: 1
    startup:
      - plugin: paasmaker.startup.shell
        parameters:
          commands:
            - echo "startup" > startup.txt
      - plugin: paasmaker.prepare.shell
        parameters:
          commands: [echo "again"]
    placement:
      plugin: paasmaker.placement.default
      parameters:
        tags: {disk: ssd}
    hostnames:
      - foo.com
      - www.Foo.com
      - "*.foo.com"
    crons:
      - runspec: '* * * * *'
        uri: /test/bar
      - runspec: '0 */2 * jan-mar mon'
        uri: /test/bar
        username: test
        password: test
      - runspec: '%3 * * * *'
        uri: /test/bar
        username: null
        password:
  - name: worker
    quantity: "2"
    standalone: yes
    exclusive: True
    runtime:
      plugin: paasmaker.runtime.ruby.rbenv
      parameters: {launch_command: bundle exec worker}
      version: 1.9.3
  - name: legacy
    standalone: "false"
    exclusive: off
    runtime:
      plugin: paasmaker.runtime.static
      version: 1
      parameters:
        document_root: public

services:
  - name: variables
    plugin: paasmaker.service.parameters
    parameters:
      one: two
  - name: nothing
    plugin: paasmaker.service.parameters
"#;

#[test]
fn full_manifest_of_2013_is_read() {
    let spec = spec(FULL);

    assert_eq!(spec.application.as_str(), "foo.Example-1");
    // PHP 5.4 is no longer maintained, so the latest version is used.
    assert_eq!(spec.prepare.unwrap().runtime.unwrap().version, "latest");

    let [web, worker, legacy] = spec.instance_types.as_slice() else { panic!("{:?}", spec.instance_types) };
    assert_eq!(
        web.runtime.program,
        Program::Command { launch_command: "python app.py --port=%(port)d --load=100%%".to_owned() }
    );
    assert_eq!(web.hostnames.len(), 3);
    assert_eq!(web.startup.len(), 2);
    assert_eq!((worker.quantity, worker.standalone, worker.exclusive), (2, true, true));
    assert_eq!(worker.runtime.plugin.as_str(), "paasmaker.runtime.ruby");
    assert_eq!(worker.runtime.version, "latest");
    assert!(!legacy.standalone && !legacy.exclusive);
    assert_eq!(spec.services.len(), 2);
}

#[test]
fn plugins_from_2013_keep_their_behavior() {
    let text = r#"
manifest: {format: 1}
application:
  name: a
  prepare:
    runtime: {plugin: paasmaker.runtime.node.nvm, version: v18.2}
    commands:
      - plugin: paasmaker.prepare.pythonpip
        parameters: {virtualenv_name: venv, requirements_name: my packages.txt}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.php, version: 5.3, parameters: {document_root: web}}
    startup:
      - plugin: paasmaker.startup.filesystemlinker
        parameters: {directories: [web/files]}
services: [{name: files, plugin: paasmaker.service.filesystem}]
"#;

    let checked = parse(text).unwrap();

    let prepare = checked.spec.prepare.unwrap();
    let runtime = prepare.runtime.unwrap();
    assert_eq!((runtime.plugin.as_str(), &*runtime.version), ("paasmaker.runtime.node", "18.2"));
    let install = "venv/bin/pip install -r 'my packages.txt'";
    assert_eq!(prepare.scripts[0].commands, ["python3 -m venv venv", install]);

    let web = &checked.spec.instance_types[0];
    assert_eq!(web.runtime.version, "latest");
    assert!(web.startup[0].commands[0].contains("ln -s /data/files/web/files web/files"));
    let [notice] = checked.notices.as_slice() else { panic!("{:?}", checked.notices) };
    assert!(notice.message.contains("version 5.3 is no longer maintained"));

    let stripped = text.replace("{name: files, plugin: paasmaker.service.filesystem}", "");
    let fault = &parse(&stripped).unwrap_err()[0];
    assert!(fault.message.contains("stores files in a service"), "{fault:?}");
}

#[test]
fn smallest_manifest_is_read() {
    let text = "manifest: {format: 1}\napplication: {name: a}\ninstances: []\n";

    assert!(spec(text).instance_types.is_empty());
}

#[test]
fn keys_already_obsolete_in_2013_are_refused() {
    for (keys, path) in [
        ("provider: paasmaker.service.parameters", "services[0].provider"),
        ("plugin: paasmaker.service.parameters, provider: x", "services[0].provider"),
    ] {
        let text = format!(
            "manifest: {{format: 1}}\napplication: {{name: a}}\ninstances: []\nservices: [{{name: s, {keys}}}]\n"
        );
        let faults = parse(&text).unwrap_err();
        assert!(faults.iter().any(|fault| fault.path == path), "{faults:?}");
    }
}
