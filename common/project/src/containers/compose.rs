//! Compose files. A project with a known language only takes its processes, variables and databases from one, which
//! this file does. Otherwise, the whole file is the application: read `application`.

mod application;
pub(crate) mod commands;
mod data_directories;
mod databases;
mod document;
mod environment;
mod mounts;
mod network;
pub(crate) mod own_services;
mod own_variables;
mod process;
mod scope;
mod secrets;
mod service;
mod sites;
mod templates;
mod translation;

use std::rc::Rc;

use common::application::image::Capability;
use common::launch::quoted;
use common::manifest::parse_foreign;
use common::manifest::service::POSTGRES;
use common::manifest::tree::{Entry, Node};

use crate::Source;
use crate::containers::docker::{DEFAULT_PORT, with_port};
use crate::plan::draft::database::Database;
use crate::plan::draft::{Draft, Process, Program, WEB};
use crate::plan::rules::Rule;

pub use application::ComposeOptions;
pub(crate) use application::draft;
pub(crate) use data_directories::{add_volumes, is_below};
pub use environment::ComposeSettings;

/// The names of the file, in the order in which Docker looks for them.
pub(crate) const FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// The variable with the database of Divio's applications.
const DIVIO_URL: &str = "DEFAULT_DATABASE_DSN";

/// Keys that have no meaning here, or whose effect is automatic.
const IGNORED_KEYS: &str = "build command container_name depends_on environment expose hostname image init links \
    networks platform ports restart stdin_open tty working_dir";

/// The name of the project's compose file, and its content or the place and reason why it cannot be read.
fn load(source: &Source<'_>) -> Option<(&'static str, Result<Rc<Node>, String>)> {
    let (file, text) = source.first_text(&FILES)?;
    let root = parse_foreign(&text).map_err(|fault| format!("{file}:{}: {}", fault.line, fault.message));
    Some((file, root.map(|(root, _)| root)))
}

/// The first version of the format had the services at the top level.
fn services_of(root: &Node) -> &[Entry] {
    root.get("services").unwrap_or(root).entries()
}

/// Adds the content of the file, if it exists. The command of a `Dockerfile` has already been added.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) {
    let (file, root) = match load(source) {
        Some((file, Ok(root))) => (file, root),
        Some((_, Err(reason))) => return draft.leave_out(reason),
        None => return,
    };
    let services = services_of(&root);
    add_images(source, file, services, draft);
    let image = draft.processes.iter().position(|process| process.name == WEB);
    let image = image.map(|directory| draft.processes.remove(directory));
    for entry in services {
        let (name, service) = (entry.key.as_str(), &*entry.value);
        let reason = format!("{file}:{}", entry.position.line);
        if service.get("build").is_none() {
            continue;
        }
        if let Some(directory) = other_directory(service) {
            draft.warn(format!(
                "{reason}: `{name}` is built from `{directory}`: run `pm deploy --compose` for all services, or deploy that directory as a separate application"
            ));
            continue;
        }
        let volumes = service.get("volumes").map(Node::items).unwrap_or_default();
        let mut mounted = volumes.iter().filter_map(|volume| volume.text());
        // A service that mounts the developer's directory is for development, and so is its command.
        if mounted.any(|volume| volume.starts_with(".:") || volume.starts_with("./:")) {
            draft.notice(format!(
                "{reason}: `{name}` mounts the developer's directory, so its command and variables are for development, and are left out"
            ));
            continue;
        }
        for other in service.entries() {
            if !IGNORED_KEYS.split(' ').any(|key| key == other.key) {
                draft
                    .notice(format!("{file}:{}: `{}` of `{name}` is not carried over", other.position.line, other.key));
            }
        }
        add_service(entry, image.as_ref(), &reason, draft);
    }
    ensure_web(file, services, image, draft);
}

/// Adds only the databases of the file, if it exists.
pub(crate) fn add_databases(source: &Source<'_>, draft: &mut Draft) {
    let Some((file, root)) = load(source) else {
        return;
    };
    match root {
        Ok(root) => add_images(source, file, services_of(&root), draft),
        Err(reason) => return draft.warn(format!("{reason}, so the file is left out")),
    }
    let parts =
        if draft.is_image() && source.follows(Rule::ImageVolumes) { "databases and volumes" } else { "databases" };
    draft.notice(format!("only the {parts} of {file} are used: `pm deploy --compose` runs all of its services"));
}

/// The name of an image without its registry, its owner and its tag.
fn product_of(image: &str) -> &str {
    let name = image.rsplit('/').next().unwrap_or_default();
    name.split([':', '@']).next().unwrap_or_default()
}

/// True if the file only runs the project's own published image, which lacks the changes in its source.
pub(crate) fn runs_published_image(name: &str, source: &Source<'_>) -> bool {
    let Some((_, Ok(root))) = load(source) else {
        return false;
    };
    let [service] = services_of(&root) else {
        return false;
    };
    source.supports(Capability::Dockerfiles)
        && service.value.get("build").is_none()
        && product_of(image_of(service)).eq_ignore_ascii_case(name)
}

/// Makes sure that the workers do not run without the service that gets the requests.
fn ensure_web(file: &str, services: &[Entry], image: Option<Process>, draft: &mut Draft) {
    let public = services.iter().find(|entry| entry.value.get("build").is_some() && is_public(&entry.value));
    if draft.has_no_processes() {
        draft.processes.extend(image);
    } else if let Some(public) = public.filter(|_| draft.processes.iter().all(|process| process.is_worker)) {
        let reason = format!(
            "{file}:{}: no file says which program `{}` runs in production: write a Procfile with a line such as `web: COMMAND`",
            public.position.line, public.key
        );
        draft.pending_workers = Some((std::mem::take(&mut draft.processes), reason));
        draft.processes.extend(image);
    }
}

/// Adds the workers of a file whose web service was left out, if another file has named its program since.
pub(crate) fn add_pending_workers(draft: &mut Draft) {
    match draft.pending_workers.take() {
        Some((_, reason)) if draft.has_no_processes() => draft.refuse(reason),
        Some((workers, _)) => draft.processes.extend(workers),
        None => {}
    }
}

/// Adds the databases, with the variables by which the project's own services find them, and reports other images.
fn add_images(source: &Source<'_>, file: &str, services: &[Entry], draft: &mut Draft) {
    let is_built = |entry: &Entry| entry.value.get("build").is_some();
    let (mut built, mut others): (Vec<_>, Vec<_>) = services.iter().cloned().partition(is_built);
    others.retain(|entry| !image_of(entry).is_empty());
    built.retain(|entry| other_directory(&entry.value).is_none());
    let read = |entry: &Entry| variables(entry.value.get("environment"));
    let lists = Vec::from_iter(built.iter().map(read));
    add_other_images(source, (file, &others, services), &lists, draft);
}

/// The image of a service; empty if it names none.
fn image_of(service: &Entry) -> &str {
    let image = service.value.get("image");
    image.and_then(Node::text).unwrap_or_default()
}

/// Does the same for `others` among `all` services. `lists` has the variables of the project's own services.
fn add_other_images(
    source: &Source<'_>,
    (file, others, all): (&str, &[Entry], &[Entry]),
    lists: &[Vec<(String, Option<String>)>],
    draft: &mut Draft,
) {
    for entry in others {
        // A service that is built, such as `postgres`, is named after its base image.
        let built = entry.value.get("build");
        let image = built.map_or_else(|| image_of(entry), |_| &entry.key);
        let (name, reason) = (&entry.key, format!("{file}:{}", entry.position.line));
        let product = product_of(image);
        let Some(plugin) = Database::plugin_of(product) else {
            let text = format!("{reason}: `{name}` ({image}) does not run here");
            // The image of the project itself is replaced by its source.
            let builds = |own: &Entry| own.value.get("build").is_some() && image_of(own) == image;
            if all.iter().any(builds) || draft.name.eq_ignore_ascii_case(product) {
                draft.notice(text);
            } else {
                draft.warn(text);
            }
            continue;
        };
        let mut database =
            Database { is_used: false, ..Database::new(name, plugin, &reason).with_image(image, source) };
        for variables in lists {
            database.adopt(variables);
        }
        if database.env.values().filter(|template| *template == "{url}" || template.contains("://")).count() > 1 {
            draft.warn(format!("{reason}: all URLs of `{name}` lead to one database, even if they named several: clearing one clears all"));
        }
        if plugin == POSTGRES && source.text(".env-local").is_some_and(|text| text.contains(DIVIO_URL)) {
            database.set(DIVIO_URL, "{url}");
            database.is_used = true;
        }
        if ["postgis", "pgvector"].contains(&product) {
            draft.warn(format!(
                "{reason}: `{name}` needs an extension: run `pm init`, and list it under `extensions` of the service"
            ));
        }
        draft.databases.push(database);
    }
}

/// The directory that a service is built from, unless that is the project's own.
fn other_directory(service: &Node) -> Option<&str> {
    let built = service.get("build")?;
    let directory = built.text().or_else(|| built.get("context")?.text())?.trim_start_matches("./");
    (!["", "."].contains(&directory)).then_some(directory)
}

fn is_public(service: &Node) -> bool {
    service.get("ports").is_some() || service.get("expose").is_some()
}

fn add_service(entry: &Entry, image: Option<&Process>, reason: &str, draft: &mut Draft) {
    let (name, service) = (&entry.key, &*entry.value);
    let port = port(service);
    let named = service.get("command").map(|node| with_port(&command(node), &port).0);
    let named = named.map(Program::Shell);
    let Some(program) = named.or_else(|| Some(image?.program.clone())) else {
        draft.warn(format!("{reason}: `{name}` has no command, and is left out"));
        return;
    };
    let mut process = Process::new(name, program, reason);
    if let Some(image) = image.filter(|_| service.get("command").is_none() && is_public(service)) {
        process.keys.clone_from(&image.keys);
    }
    process.is_worker = !is_public(service);
    for (name, value) in variables(service.get("environment")) {
        match value {
            Some(value) if !value.contains('$') => {
                process.env.insert(name, value);
            }
            _ if draft.databases.iter().any(|database| database.env.contains_key(&name)) => {}
            _ => draft.warn(format!(
                "{reason}: `{name}` comes from the developer's environment: set it with `pm env set APP {name}`"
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
    port.unwrap_or(DEFAULT_PORT).to_owned()
}

/// A command for a shell: text is one already, and the words of a list are quoted.
fn command(node: &Node) -> String {
    let words = node.items().iter().filter_map(|word| word.text());
    let joined = Vec::from_iter(words.map(quoted)).join(" ");
    node.text().map_or(joined, str::to_owned)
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
