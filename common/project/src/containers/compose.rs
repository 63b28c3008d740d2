//! Compose files. A project with a known language takes only its processes, variables and databases from its compose
//! file; this module does that. Otherwise, the whole compose file is the application: read `application`.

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
use crate::plan::draft::{Draft, PendingWorkers, Process, Program, WEB};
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

/// The services of a file. The first version of the format had them at the top level.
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

    let web_index = draft.processes.iter().position(|process| process.name == WEB);
    let image_process = web_index.map(|index| draft.processes.remove(index));
    for entry in services {
        let name = entry.key.as_str();
        let service = &*entry.value;
        let reason = format!("{file}:{}", entry.position.line);
        if service.get("build").is_none() {
            continue;
        }
        if let Some(directory) = other_directory(service) {
            draft.warn(format!(
                "{reason}: `{name}` is built from `{directory}`: run `pm deploy --compose` for all services, or \
                 deploy that directory as a separate application"
            ));
            continue;
        }

        // A service that mounts the developer's directory is for development, and so is its command.
        let volumes = service.get("volumes").map(Node::items).unwrap_or_default();
        let is_for_development = volumes
            .iter()
            .filter_map(|volume| volume.text())
            .any(|volume| volume.starts_with(".:") || volume.starts_with("./:"));
        if is_for_development {
            draft.notice(format!(
                "{reason}: `{name}` mounts the developer's directory, so its command and variables are for \
                 development, and are left out"
            ));
            continue;
        }

        for setting in service.entries() {
            if !IGNORED_KEYS.split(' ').any(|key| key == setting.key) {
                draft.notice(format!(
                    "{file}:{}: `{}` of `{name}` is not carried over",
                    setting.position.line, setting.key
                ));
            }
        }
        add_service(entry, image_process.as_ref(), &reason, draft);
    }

    ensure_web(file, services, image_process, draft);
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
fn ensure_web(file: &str, services: &[Entry], image_process: Option<Process>, draft: &mut Draft) {
    let public = services.iter().find(|entry| entry.value.get("build").is_some() && is_public(&entry.value));
    if draft.has_no_processes() {
        draft.processes.extend(image_process);
    } else if let Some(public) = public
        && draft.processes.iter().all(|process| process.is_worker)
    {
        let reason = format!(
            "{file}:{}: no file says which program `{}` runs in production: \
             write a Procfile with a line such as `web: COMMAND`",
            public.position.line, public.key
        );
        let workers = std::mem::take(&mut draft.processes);
        draft.pending_workers = Some(PendingWorkers { workers, reason });
        draft.processes.extend(image_process);
    }
}

/// Adds the workers of a file whose web service was left out, if another file has named its program since.
pub(crate) fn add_pending_workers(draft: &mut Draft) {
    match draft.pending_workers.take() {
        Some(PendingWorkers { reason, .. }) if draft.has_no_processes() => draft.refuse(reason),
        Some(PendingWorkers { workers, .. }) => draft.processes.extend(workers),
        None => {}
    }
}

/// Adds the databases, with the variables by which the project's own services find them, and reports other images.
fn add_images(source: &Source<'_>, file: &str, services: &[Entry], draft: &mut Draft) {
    let is_built = |entry: &Entry| entry.value.get("build").is_some();
    let (mut built, mut others): (Vec<_>, Vec<_>) = services.iter().cloned().partition(is_built);
    others.retain(|entry| !image_of(entry).is_empty());
    built.retain(|entry| other_directory(&entry.value).is_none());

    let own_variables = Vec::from_iter(built.iter().map(|entry| variables(entry.value.get("environment"))));
    add_other_images(source, FileServices { file, others: &others, buildable: services }, &own_variables, draft);
}

/// The image of a service; empty if it names none.
fn image_of(service: &Entry) -> &str {
    service.value.get("image").and_then(Node::text).unwrap_or_default()
}

/// The services of a compose file, by the origin of their images.
#[derive(Clone, Copy)]
struct FileServices<'a> {
    file: &'a str,
    /// The services that do not run the project's own image.
    others: &'a [Entry],
    /// The services that may be built from the project.
    buildable: &'a [Entry],
}

/// Adds the databases among the other services, and reports the other images. `own_variables` has the variables of
/// each of the project's own services.
fn add_other_images(
    source: &Source<'_>,
    FileServices { file, others, buildable }: FileServices<'_>,
    own_variables: &[Vec<(String, Option<String>)>],
    draft: &mut Draft,
) {
    for entry in others {
        // A service that is built, such as `postgres`, is named after its base image.
        let image = if entry.value.get("build").is_some() { entry.key.as_str() } else { image_of(entry) };
        let name = &entry.key;
        let reason = format!("{file}:{}", entry.position.line);
        let product = product_of(image);

        let Some(plugin) = Database::plugin_of(product) else {
            let text = format!("{reason}: `{name}` ({image}) does not run here");
            // The image of the project itself is replaced by its source.
            let builds_image = |service: &Entry| service.value.get("build").is_some() && image_of(service) == image;
            if buildable.iter().any(builds_image) || draft.name.eq_ignore_ascii_case(product) {
                draft.notice(text);
            } else {
                draft.warn(text);
            }
            continue;
        };

        let mut database =
            Database { is_used: false, ..Database::new(name, plugin, &reason).with_image(image, source) };
        for variables in own_variables {
            database.adopt(variables);
        }

        let url_count =
            database.env.values().filter(|template| *template == "{url}" || template.contains("://")).count();
        if url_count > 1 {
            draft.warn(format!(
                "{reason}: all URLs of `{name}` lead to the same database, even if they named several: \
                 clearing the data of one URL clears it for all"
            ));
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
    let build = service.get("build")?;
    let directory = build.text().or_else(|| build.get("context")?.text())?.trim_start_matches("./");
    (!["", "."].contains(&directory)).then_some(directory)
}

fn is_public(service: &Node) -> bool {
    service.get("ports").is_some() || service.get("expose").is_some()
}

fn add_service(entry: &Entry, image_process: Option<&Process>, reason: &str, draft: &mut Draft) {
    let name = &entry.key;
    let service = &*entry.value;
    let port = port(service);
    let own_program = service.get("command").map(|node| Program::Shell(with_port(&command(node), &port).text));
    let Some(program) = own_program.or_else(|| Some(image_process?.program.clone())) else {
        draft.warn(format!("{reason}: `{name}` has no command, and is left out"));
        return;
    };

    let mut process = Process::new(name, program, reason);
    if let Some(image_process) = image_process
        && service.get("command").is_none()
        && is_public(service)
    {
        process.keys.clone_from(&image_process.keys);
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

/// The port inside the container. In a mapping of ports, it follows the port outside.
fn port(service: &Node) -> String {
    let mapping = service
        .get("ports")
        .or_else(|| service.get("expose"))
        .and_then(|ports| ports.items().first())
        .and_then(|port| port.text().or_else(|| port.get("target")?.text()));
    mapping.and_then(|mapping| mapping.split('/').next()?.rsplit(':').next()).unwrap_or(DEFAULT_PORT).to_owned()
}

/// A shell command. A string is used verbatim, and the items of a list are quoted.
fn command(node: &Node) -> String {
    if let Some(text) = node.text() {
        return text.to_owned();
    }

    let words: Vec<_> = node.items().iter().filter_map(|word| word.text()).map(quoted).collect();
    words.join(" ")
}

/// A mapping, or a list of `NAME=value`. A name without a value refers to the developer's environment.
fn variables(node: Option<&Node>) -> Vec<(String, Option<String>)> {
    let pairs = node
        .map(Node::entries)
        .unwrap_or_default()
        .iter()
        .map(|entry| (entry.key.clone(), entry.value.text().map(str::to_owned)));
    let items = node.map(Node::items).unwrap_or_default().iter().filter_map(|item| {
        let text = item.text()?;
        Some(match text.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (text.to_owned(), None),
        })
    });
    pairs.chain(items).collect()
}
