//! `fly.toml`: processes, variables, disks, and the arguments of an image's build.

use common::application::StopSignal;
use serde_json::{Map, Value, json};

use super::{accept_dockerfile, add_disk};
use crate::containers::compose::commands::seconds;
use crate::containers::docker::with_port;
use crate::draft::programs::{image_of, program};
use crate::draft::{Command, Draft, Process, Program, WEB};
use crate::formats::document::Declaration;
use crate::source::Source;

pub(super) const FILE: &str = "fly.toml";

pub(super) fn add(_source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    root.ignore("app primary_region");
    for (variable, value) in root.texts("env.*") {
        draft.set(&variable.key, value);
    }
    for (key, command) in root.texts("deploy.release_command") {
        draft.release_commands = vec![Command::new(command, &key.place)];
    }
    accept_dockerfile(root, "build.dockerfile", draft);

    let service = root.get("http_service");
    if service.or_else(|| root.get("services")).is_none() {
        draft.notice(format!(
            "{FILE} declares no service, but here the application gets a hostname: `pm route access` restricts it"
        ));
    }

    let service = service.or_else(|| root.all("services").into_iter().find(|service| is_http(service)));
    add_build_options(root, draft);
    add_stop(root, draft);

    let declared_port = service.and_then(|service| service.read("internal_port", |port| port.parse().ok()));
    let port: u16 = declared_port.unwrap_or(8080);
    let served_process = service.and_then(|service| service.text("processes"));
    add_processes(root, served_process, port, draft);

    root.ignore("mounts.source");
    for (_, path) in root.texts("mounts.destination") {
        add_disk(path, FILE, draft);
    }

    let has_port = draft.is_image() && service.is_some();
    if has_port && let Some(web) = draft.processes.iter_mut().find(|process| !process.is_worker) {
        web.keys.insert("port", port.into());
    }
}

/// The stage of the Dockerfile that the file names.
pub(crate) fn stage(source: &Source<'_>) -> Option<String> {
    let root = Declaration::open(source, FILE).ok()?;
    root.text("build.build-target").map(str::to_lowercase)
}

/// True for an entry of `services` that takes web requests, or does not say.
fn is_http(service: &Declaration) -> bool {
    let accept_web_port = |port| ["80", "443"].contains(&port).then_some(());
    let mut ports = service.all("ports");
    ports.retain(|entry| entry.read("port", accept_web_port).is_some());
    for entry in &ports {
        entry.ignore("handlers");
        service.ignore("protocol");
    }

    let names_no_ports = service.get("ports").is_none() && !service.children.is_empty();
    !ports.is_empty() || names_no_ports
}

/// Replaces the command of an image, if the file has processes. `served_process` is the process that the file's
/// service names.
fn add_processes(root: &Declaration, served_process: Option<&str>, port: u16, draft: &mut Draft) {
    let declared = Vec::from_iter(root.texts("processes.*"));
    let Some((first, _)) = declared.first() else {
        return;
    };

    let exists = |name: &&str| declared.iter().any(|(entry, _)| entry.key == *name);
    let public_process = served_process.or_else(|| [WEB, "app"].into_iter().find(exists));
    let image = image_of(draft);

    draft.processes.clear();
    for (entry, command) in &declared {
        let command = with_port(command, &port.to_string()).text;
        let mut process = Process::new(&entry.key, program(image.as_ref(), &command), &entry.place);
        process.is_worker = public_process.unwrap_or(&first.key) != entry.key;
        draft.add_process(process);
    }
}

fn add_build_options(root: &Declaration, draft: &mut Draft) {
    for process in &mut draft.processes {
        if let Program::Image(keys) = &mut process.program
            && let Some(Value::Object(build)) = keys.get_mut("build")
        {
            // `stage` has already read this key.
            root.ignore("build.build-target");
            for (argument, value) in root.texts("build.args.*") {
                if let Value::Object(arguments) = build.entry("args").or_insert_with(|| json!({})) {
                    arguments.insert(argument.key.clone(), value.into());
                }
            }
        }
    }
}

fn add_stop(root: &Declaration, draft: &mut Draft) {
    // Manifests cannot name the signal WINCH.
    let parse = |name| StopSignal::parse(name).filter(|signal| *signal != StopSignal::Winch);
    let signal = root.read("kill_signal", parse);
    let mut stop = Map::from_iter(signal.map(|signal| ("signal".to_owned(), json!(signal))));

    let grace = root.read("kill_timeout", |text| {
        let has_unit = text.ends_with(char::is_alphabetic);
        seconds(&format!("{text}{}", if has_unit { "" } else { "s" }))
    });
    stop.extend(grace.map(|grace| ("grace".to_owned(), format!("{grace}s").into())));

    draft.stop = (!stop.is_empty()).then(|| stop.into());
}
