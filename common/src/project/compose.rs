//! `docker-compose.yml`: processes and variables.

use super::Source;
use super::docker::{USUAL_PORT, with_port};
use super::draft::{Draft, Process, Program, WEB};
use crate::launch::quoted;
use crate::manifest::foreign;
use crate::manifest::tree::{Entry, Node};

/// The names of the file, in the order in which Docker looks for them.
pub(super) const FILES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];
/// Images of databases, the usual name of their service, and its plugin.
const DATABASES: [(&[&str], &str, &str); 3] = [
    (
        &["postgres", "postgresql", "postgis", "pgvector"],
        "db",
        "postgres",
    ),
    (&["mysql", "mariadb"], "db", "mysql"),
    (&["redis", "valkey"], "cache", "redis"),
];
/// Keys that have no meaning here, or whose effect is automatic.
const NEEDLESS: [&str; 17] = [
    "build",
    "image",
    "command",
    "environment",
    "ports",
    "expose",
    "depends_on",
    "links",
    "restart",
    "container_name",
    "hostname",
    "networks",
    "tty",
    "stdin_open",
    "init",
    "working_dir",
    "platform",
];

/// Adds the content of the file, if it exists. The command of a `Dockerfile` has already been added.
pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    let Some((file, text)) = FILES
        .iter()
        .find_map(|file| Some((*file, source.text(file)?)))
    else {
        return;
    };
    let root = match foreign(&text) {
        Ok((root, _)) => root,
        Err(fault) => {
            draft.notice(format!(
                "{file}:{}: {}, so the file is left out",
                fault.line, fault.message
            ));
            return;
        }
    };
    // The first version of the format had the services at the top level.
    let services = root.get("services").unwrap_or(&root).entries();
    let image = draft
        .processes
        .iter()
        .position(|process| process.name == WEB);
    let image = image.map(|place| draft.processes.remove(place));
    for entry in services {
        let (name, service) = (entry.key.as_str(), &*entry.value);
        let why = format!("{file}:{}", entry.place.line);
        if let Some(built) = service.get("build") {
            let place = built.text().or_else(|| built.get("context")?.text());
            let place = place.unwrap_or(".").trim_start_matches("./");
            if !["", "."].contains(&place) {
                draft.notice(format!(
                    "{why}: `{name}` is built from `{place}`: deploy that directory as a separate application"
                ));
                continue;
            }
        } else {
            if let Some(image) = service.get("image").and_then(Node::text) {
                draft.notice(format!(
                    "{why}: `{name}` ({image}) does not run here{}",
                    instead_of(image)
                ));
            }
            continue;
        }
        let volumes = service.get("volumes").map(Node::items).unwrap_or_default();
        let mut mounted = volumes.iter().filter_map(|volume| volume.text());
        // A service that mounts the developer's directory is for development, and so is its command.
        if mounted.any(|volume| volume.starts_with(".:") || volume.starts_with("./:")) {
            draft.notice(format!(
                "{why}: `{name}` mounts the developer's directory, so its command and variables are for development, and are left out"
            ));
            continue;
        }
        for other in service.entries() {
            if !NEEDLESS.contains(&other.key.as_str()) {
                draft.notice(format!(
                    "{file}:{}: `{}` of `{name}` is not carried over",
                    other.place.line, other.key
                ));
            }
        }
        add_service((name, service), image.as_ref(), &why, draft);
    }
    settle_web((file, services), image, draft);
}

/// Makes sure that the workers do not run without the service that gets the requests.
fn settle_web((file, services): (&str, &[Entry]), image: Option<Process>, draft: &mut Draft) {
    let public = services
        .iter()
        .find(|entry| entry.value.get("build").is_some() && is_public(&entry.value));
    if draft.lacks_processes() {
        draft.processes.extend(image);
    } else if let Some(public) =
        public.filter(|_| draft.processes.iter().all(|process| process.is_worker))
    {
        let why = format!(
            "{file}:{}: no file says which program `{}` runs in production: write a Procfile with a line such as `web: COMMAND`",
            public.place.line, public.key
        );
        draft.waiting = Some((std::mem::take(&mut draft.processes), why));
        draft.processes.extend(image);
    }
}

/// Adds the workers of a file whose web service was left out, if another file has named its program since.
pub(super) fn add_waiting_workers(draft: &mut Draft) {
    match draft.waiting.take() {
        Some((_, why)) if draft.lacks_processes() => draft.refuse(why),
        Some((workers, _)) => draft.processes.extend(workers),
        None => {}
    }
}

/// The end of a sentence about an image, with the service that replaces it.
fn instead_of(image: &str) -> String {
    let name = image
        .rsplit('/')
        .next()
        .and_then(|name| name.split([':', '@']).next());
    let database = DATABASES
        .iter()
        .find(|(images, ..)| images.contains(&name.unwrap_or_default()));
    let advice = database.map(|(_, service, plugin)| {
        format!(
            ": `pm service create APP {service} --plugin paasmaker.service.{plugin}` replaces it"
        )
    });
    advice.unwrap_or_default()
}

fn is_public(service: &Node) -> bool {
    service.get("ports").is_some() || service.get("expose").is_some()
}

fn add_service(
    (name, service): (&str, &Node),
    image: Option<&Process>,
    why: &str,
    draft: &mut Draft,
) {
    let port = port(service);
    let named = service
        .get("command")
        .map(|node| with_port(&command(node), &port).0);
    let named = named.map(Program::Shell);
    let Some(program) = named.or_else(|| Some(image?.program.clone())) else {
        draft.notice(format!("{why}: `{name}` has no command, and is left out"));
        return;
    };
    let mut process = Process::new(name, program, why);
    process.is_worker = !is_public(service);
    for (name, value) in variables(service.get("environment")) {
        match value {
            Some(value) if !value.contains('$') => {
                process.env.insert(name, value);
            }
            _ => draft.notice(format!(
                "{why}: `{name}` comes from the developer's environment: set it with `pm env set APP {name}`"
            )),
        }
    }
    draft.processes.push(process);
}

/// The port inside the container, which follows the one outside.
fn port(service: &Node) -> String {
    let ports = service.get("ports").or_else(|| service.get("expose"));
    let first = ports.and_then(|ports| ports.items().first());
    let first = first.and_then(|port| port.text().or_else(|| port.get("target")?.text()));
    let port = first.and_then(|port| port.split('/').next()?.rsplit(':').next());
    port.unwrap_or(USUAL_PORT).to_owned()
}

/// A command for a shell: text is one already, and the words of a list are quoted.
fn command(node: &Node) -> String {
    let words = node.items().iter().filter_map(|word| word.text());
    let words: Vec<String> = words.map(quoted).collect();
    match node.text() {
        Some(text) => text.to_owned(),
        None => words.join(" "),
    }
}

/// A mapping, or a list of `NAME=value`. A name without a value refers to the developer's environment.
fn variables(node: Option<&Node>) -> Vec<(String, Option<String>)> {
    let pairs = node.map(Node::entries).unwrap_or_default().iter();
    let pairs = pairs.map(|entry| (entry.key.clone(), entry.value.text().map(str::to_owned)));
    let items = node.map(Node::items).unwrap_or_default().iter();
    let items = items.filter_map(|item| {
        let text = item.text()?;
        Some(match text.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (text.to_owned(), None),
        })
    });
    pairs.chain(items).collect()
}
