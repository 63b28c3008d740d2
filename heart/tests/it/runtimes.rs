//! Runtimes: what commands and programs find in their environment.

use std::fs;

use common::application::{Program, RuntimeSpec};
use common::assignment::{AssignedBuild, BuildState, PackageReference};
use common::id::{JobId, PluginName};
use common::instance::InstanceState;
use common::manifest::runtime;
use common::time::Span;
use testing::{need, require};

use crate::node::{Node, eventually, script, subject};

/// The PATH of the application, before its runtime adds to it.
const PATH: &str = "/usr/bin:/bin";

#[tokio::test(flavor = "multi_thread")]
async fn a_shell_has_the_path_of_the_node_and_python_by_its_usual_name() {
    let node = Node::started().await;
    let commands = ["echo $PATH", "python --version"];

    let (log, _) = build(&node, 1, &environment(runtime::SHELL, "1"), &commands).await;

    assert!(log.starts_with(PATH) && log.contains("\nPython 3"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn requested_python_version_is_used() {
    let versions = oldest_and_newest(runtime::PYTHON);
    assert!(!versions.is_empty(), "the tests need python3");
    let node = Node::started().await;
    for (number, version) in (1..).zip(versions) {
        let mut runtime = environment(runtime::PYTHON, &version);
        let commands = [
            "python --version",
            "python3 --version",
            // Not every Python has pip, so a failure must not end the build.
            "pip --version 2>&1 || true",
            "python -c 'import sys; print(sys.executable)' > executable",
        ];
        let (log, package) = build(&node, number, &runtime, &commands).await;
        let version_prefix = format!("Python {version}.");
        assert_eq!(log.matches(&version_prefix).count(), 2, "{log}");
        let has_pip = log.contains(&format!("(python {version})"));
        assert!(has_pip || log.contains("No module named pip"), "{log}");

        runtime.program = Program::Command {
            launch_command: "python -c \"import sys, time; open('version', 'w').write(sys.version); time.sleep(1000)\""
                .to_owned(),
        };
        let mut worker = node.worker(number, "");
        worker.package = package;
        worker.runtime = runtime;
        worker.startup = vec![script(&["python --version > startup"])];
        node.pacemaker.assign_instances(vec![worker]);
        node.wait_for_state(number, InstanceState::Running).await;

        let read = |name: &str| {
            let path = node.instance_directory(number).join("code").join(name);
            // A file that has not been written yet counts as empty.
            fs::read_to_string(path).unwrap_or_default()
        };
        assert!(read("startup").starts_with(&version_prefix));
        let is_written = || Some(read("version")).filter(|text| !text.is_empty());
        let running = eventually("the program runs", is_written, String::new).await;
        assert!(running.starts_with(&format!("{version}.")), "{running}");
        // `sys.executable` is the real Python, and not a path that is removed together with the build.
        assert!(fs::metadata(read("executable").trim()).is_ok());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_language_that_is_installed_runs_by_its_usual_name() {
    require(&[need::NODE, need::PHP_FPM]);
    let node = Node::started().await;
    let languages = [
        (runtime::NODE, "node --version"),
        (runtime::PHP, "php --version"),
        (runtime::RUBY, "ruby --version"),
        (runtime::JAVA, "java --version"),
        (runtime::GO, "go version"),
    ];
    for (number, (plugin, command)) in (1..).zip(languages) {
        for version in oldest_and_newest(plugin).into_iter().take(1) {
            let runtime = environment(plugin, &version);
            let (log, _) = build(&node, number, &runtime, &[command]).await;
            assert!(log.contains(&version), "{command}: {log}");
        }
    }

    for plugin in [runtime::NODE, runtime::PHP] {
        assert!(!oldest_and_newest(plugin).is_empty(), "{plugin}");
    }
}

/// Two versions that this machine has, such as `3.9` and `3.13`, or the only one.
fn oldest_and_newest(plugin: &str) -> Vec<String> {
    let offered = heart::runtimes::offered(&heart::config::SandboxSettings::default(), std::path::Path::new("heart"));
    let versions = offered.get(&PluginName::parse(plugin).unwrap());
    let mut minor: Vec<String> =
        versions.into_iter().flatten().filter(|version| version.matches('.').count() == 1).cloned().collect();
    if minor.len() > 2 {
        minor.drain(1..minor.len() - 1);
    }
    minor
}

/// A runtime as `prepare.runtime` names it.
fn environment(plugin: &str, version: &str) -> RuntimeSpec {
    RuntimeSpec {
        plugin: PluginName::parse(plugin).unwrap(),
        version: version.to_owned(),
        program: Program::Environment,
        tools: Vec::new(),
    }
}

/// Runs commands in the environment of a runtime: returns their output and the package that they build.
async fn build(node: &Node, job: u64, runtime: &RuntimeSpec, commands: &[&str]) -> (String, PackageReference) {
    let build = AssignedBuild {
        network: None,
        filters_calls: false,
        images: Vec::new(),
        apt: Vec::new(),
        job: JobId(job),
        subject: subject(),
        source: node.package(&[("source.txt", "source")]),
        runtime: Some(runtime.clone()),
        scripts: vec![script(commands)],
        env: [("PATH".to_owned(), PATH.to_owned())].into(),
        secrets: std::collections::BTreeSet::new(),
        services: [].into(),
        home: None,
        is_release_command: false,
        run: None,
        directories: Vec::new(),
        shared_directories: Vec::new(),
        keep: None,
        timeout: Span::seconds(60),
        is_clean: false,
        preview: None,
        tools: common::toolchain::OpenTools::default(),
    };

    node.pacemaker.assign_builds(vec![build]);
    let built = || match node.pacemaker.build(JobId(job))? {
        BuildState::Running => None,
        BuildState::Succeeded { package } => Some(package),
        BuildState::Failed { failure } => panic!("{failure:?}"),
    };
    let package = eventually("the build ends", built, String::new).await;

    let log = node.pacemaker.memory().logs[&JobId(job)].clone();
    (String::from_utf8(log).unwrap(), package)
}

#[tokio::test(flavor = "multi_thread")]
async fn application_programs_come_first_in_the_path() {
    require(&[need::NODE]);
    let version = oldest_and_newest(runtime::NODE).pop().expect("the tests need node");
    let node = Node::started().await;
    let runtime = environment(runtime::NODE, &version);
    let commands = [
        "mkdir -p node_modules/.bin",
        "printf '#!/usr/bin/env node\\nconsole.log(\"own \" + process.version)' > node_modules/.bin/tool",
        "chmod +x node_modules/.bin/tool",
        "tool",
    ];

    let (log, _) = build(&node, 1, &runtime, &commands).await;

    assert!(log.starts_with(&format!("own v{version}.")), "{log}");
}
