//! Compose files. `document` and `service` are their only reader.
//!
//! A project with a known language takes only its processes, variables and databases from its compose file; this module
//! does that. For the plan of a Dockerfile, read `own_services`. Both see the file through `file`. Otherwise, the whole
//! compose file is the application: read `application`.

mod application;
mod build_arguments;
pub(crate) mod commands;
mod data_directories;
mod databases;
mod document;
mod environment;
mod file;
mod mounts;
mod network;
mod overlay;
pub(crate) mod own_services;
mod own_variables;
mod process;
mod public_env;
mod scope;
mod secrets;
mod service;
mod sites;
mod templates;
mod translation;

use std::collections::BTreeSet;

use common::application::image::Capability;
use common::launch::quoted;
use common::manifest::service::POSTGRES;
use common::manifest::tree::Node;
use common::pattern::{capture, pattern};

use crate::containers::docker::{DEFAULT_PORT, with_port};
use crate::draft::database::{Database, RequiredExtension, require_extension};
use crate::draft::{Draft, PendingWorkers, Process, Program, WEB};
use crate::evidence::dockerfile::choice::has_word;
use crate::source::Source;

pub(crate) use application::draft;
pub(crate) use data_directories::{DataVolume, add_volumes, dockerfile_volumes, is_below};
use file::ComposeFile;
pub(crate) use own_services::data_volumes;
use public_env::Values;
use service::Service;

/// The names of the file, in the order in which Docker looks for them.
pub(crate) const FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
/// The variable with the database of Divio's applications.
const DIVIO_URL: &str = "DEFAULT_DATABASE_DSN";

/// Keys that have no meaning here, whose effect is automatic, or that have their own notices.
const IGNORED_KEYS: &str = "build command container_name depends_on environment expose extends hostname image init \
    links networks platform ports profiles restart stdin_open tty volumes working_dir";

/// Adds the content of the file, if it exists. The command of a `Dockerfile` has already been added.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) {
    let file = match ComposeFile::read_usual(&draft.name, source) {
        Some(Ok(file)) => file,
        Some(Err(error)) => return draft.leave_out(error.to_string()),
        None => return,
    };

    let services = add_images(source, &file, draft);

    let volumes = data_volumes(&draft.name, source);

    let web_index = draft.processes.iter().position(|process| process.name == WEB);
    let image_process = web_index.map(|index| draft.processes.remove(index));
    for service in services.iter().filter(|service| service.is_built()) {
        let name = &service.name;
        let reason = &service.cause;
        if let Some(directory) = file.other_directory(service) {
            draft.warn(format!(
                "{reason}: `{name}` is built from `{directory}`: run `pm deploy --compose` for all services, or \
                 deploy that directory as a separate application"
            ));
            continue;
        }

        // A service that mounts the developer's directory is for development, and so is its command.
        let is_for_development = service
            .items("volumes")
            .filter_map(|(_, volume)| volume.text())
            .any(|volume| volume.starts_with(".:") || volume.starts_with("./:"));
        if is_for_development {
            draft.notice(format!(
                "{reason}: `{name}` mounts the developer's directory, so its command and variables are for \
                 development, and are left out"
            ));
            continue;
        }

        for (layer, setting) in service.entries() {
            if !IGNORED_KEYS.split(' ').any(|key| key == setting.key) {
                draft.notice(format!(
                    "{}:{}: `{}` of `{name}` is not carried over",
                    layer.file, setting.position.line, setting.key
                ));
            }
        }
        for mount in file.mounts(service) {
            let target = mount.target.trim_end_matches('/');
            if volumes.iter().all(|volume| volume.path != target) {
                draft.notice(format!("{reason}: the mount at `{target:.80}` of `{name}` is not carried over"));
            }
        }
        add_service(&file, service, image_process.as_ref(), draft);
    }

    ensure_web(&services, image_process, draft);
}

/// Adds only the databases of the file, if it exists.
pub(crate) fn add_databases(source: &Source<'_>, draft: &mut Draft) {
    let file = match ComposeFile::read_usual(&draft.name, source) {
        Some(Ok(file)) => file,
        Some(Err(error)) => return draft.warn(format!("{error}, so the file is left out")),
        None => return,
    };
    add_images(source, &file, draft);

    let uses_volumes = !data_volumes(&draft.name, source).is_empty();
    let parts = if uses_volumes { "databases and volumes" } else { "databases" };
    draft.notice(format!(
        "only the {parts} of {} are used: `pm deploy --compose` runs all of its services",
        file.name()
    ));
}

/// The name of an image without its registry, its owner and its tag.
fn product_of(image: &str) -> &str {
    let name = image.rsplit('/').next().unwrap_or_default();
    name.split([':', '@']).next().unwrap_or_default()
}

/// True if an image is named after a project, as `team/shop:2` and `team/shop-docker` are after `shop`.
fn is_image_of(image: &str, project: &str) -> bool {
    let product = product_of(image);
    let without_affix = pattern!(r"(?i)^docker[-_]|[-_](docker|container|image)$").replace(product, "");
    product.eq_ignore_ascii_case(project) || without_affix.eq_ignore_ascii_case(project)
}

/// True if the file only runs the project's own published image, which lacks the changes in its source.
pub(crate) fn runs_published_image(name: &str, source: &Source<'_>) -> bool {
    let Some(Ok(file)) = ComposeFile::read_usual(name, source) else {
        return false;
    };
    let [service] = file.services.as_slice() else {
        return false;
    };
    source.supports(Capability::Dockerfiles) && !service.is_built() && is_image_of(&file.image(service), name)
}

/// Makes sure that the workers do not run without the service that gets the requests.
fn ensure_web(services: &[&Service], image_process: Option<Process>, draft: &mut Draft) {
    let public = services.iter().find(|service| service.is_built() && service.has_ports());
    if draft.has_no_processes() {
        draft.processes.extend(image_process);
    } else if let Some(public) = public
        && draft.processes.iter().all(|process| process.is_worker)
    {
        let reason = format!(
            "{}: no file says which program `{}` runs in production: \
             write a Procfile with a line such as `web: COMMAND`",
            public.cause, public.name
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
/// Returns the services that the profiles turn on.
fn add_images<'a>(source: &Source<'_>, file: &'a ComposeFile, draft: &mut Draft) -> Vec<&'a Service> {
    file.warn_of_faults(draft);
    let is_own = |service: &&Service| service.is_built() && file.other_directory(service).is_none();
    let profiles = file.profiles(source);
    let own = file.services.iter().filter(is_own);
    let site = own.min_by_key(|service| (!service.has_ports(), !service.is_enabled_by(&profiles)));
    let services = file.enabled(site, source, draft);

    let mut others = services.clone();
    others.retain(|service| !service.is_built() && !file.image(service).is_empty());
    let own = services.iter().copied().filter(is_own);
    let own_variables = Vec::from_iter(own.map(|service| service.pairs(&["environment"])));
    add_other_images(source, FileServices { file, others: &others, buildable: &file.services }, &own_variables, draft);
    services
}

/// The services of a compose file, by the origin of their images.
#[derive(Clone, Copy)]
struct FileServices<'a> {
    file: &'a ComposeFile,
    /// The services that do not run the project's own image.
    others: &'a [&'a Service],
    /// The services that may be built from the project.
    buildable: &'a [Service],
}

/// Adds the databases among the other services, and reports the other images. `own_variables` has the variables of
/// each of the project's own services.
fn add_other_images(
    source: &Source<'_>,
    FileServices { file, others, buildable }: FileServices<'_>,
    own_variables: &[Vec<(String, Option<String>)>],
    draft: &mut Draft,
) {
    for service in others {
        let name = &service.name;
        let reason = &service.cause;
        // A service that is built, such as `postgres`, is named after its base image.
        let image = if service.is_built() { name.clone() } else { file.image(service) };
        let product = product_of(&image);

        let Some(plugin) = Database::plugin_of(product) else {
            let text = format!("{reason}: `{name}` ({image}) does not run here");
            // The image of the project itself is replaced by its source.
            let builds_image = |other: &Service| other.is_built() && file.image(other) == image;
            if buildable.iter().any(builds_image) || is_image_of(&image, &draft.name) {
                draft.notice(text);
            } else {
                let details = describe_mounts(source, FileServices { file, others, buildable }, service);
                draft.warn(format!("{text}{details}"));
            }
            continue;
        };

        if is_copy_for_tests(file, service, others) {
            draft.notice(format!("{reason}: `{name}` is for tests, and is left out"));
            continue;
        }

        let mut database =
            Database { is_used: false, ..Database::new(name, plugin, reason).with_image(&image, source) };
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

        draft.databases.push(database);
        let extension = match product {
            "postgis" => "postgis",
            "pgvector" => "vector",
            _ => continue,
        };
        require_extension(&RequiredExtension { name: extension, service: name, place: reason }, source.existing, draft);
    }
}

/// The end of the warning about a service that does not run: the application's directories that it serves as a proxy,
/// or else its own data directories. Empty if it has neither.
fn describe_mounts(source: &Source<'_>, services: FileServices<'_>, service: &Service) -> String {
    let FileServices { file, others, buildable } = services;
    let list = |paths: BTreeSet<String>| Vec::from_iter(paths).join("`, `");

    let mounts = file.mounts(service);
    let served: BTreeSet<String> = buildable
        .iter()
        .filter(|own| others.iter().all(|other| other.name != own.name))
        .flat_map(|own| file.mounts(own))
        .filter(|own| !own.source.is_empty() && mounts.iter().any(|mount| mount.source == own.source))
        .map(|own| own.target)
        .collect();
    let names = format!("{} {}", service.name, product_of(&file.image(service)));
    if has_word(&names, "apache caddy httpd nginx openresty") && !served.is_empty() {
        return format!(
            ", and it probably serves the files in `{}`: unless the application or this plan serves them, visitors \
             cannot load them. `pm deploy --compose` runs the proxy too",
            list(served)
        );
    }

    let volumes = data_directories::volumes_of(source, file, service);
    if volumes.is_empty() {
        return String::new();
    }
    format!(
        ", so the volume for its data in `{}` is left out: if the application writes there, run `pm keep APP PATH`",
        list(volumes.into_iter().map(|volume| volume.path).collect())
    )
}

/// True for a service that is named after tests, if another service has the same image.
fn is_copy_for_tests(file: &ComposeFile, service: &Service, others: &[&Service]) -> bool {
    let is_for_tests = |service: &Service| has_word(&service.name, "e2e test testing tests");
    is_for_tests(service) && others.iter().any(|other| !is_for_tests(other) && file.image(other) == file.image(service))
}

fn add_service(file: &ComposeFile, service: &Service, image_process: Option<&Process>, draft: &mut Draft) {
    let name = &service.name;
    let reason = &service.cause;
    let own_command = service.find(&["command"]).map(|(_, node)| command(node));
    let own_program = own_command.as_ref().map(|text| Program::Shell(with_port(text, &port(file, service)).text));
    let Some(program) = own_program.or_else(|| Some(image_process?.program.clone())) else {
        draft.warn(format!("{reason}: `{name}` has no command, and is left out"));
        return;
    };

    let mut process = Process::new(name, program, reason);
    if let Some(image_process) = image_process
        && own_command.is_none()
        && service.has_ports()
    {
        process.keys.clone_from(&image_process.keys);
    }
    process.is_worker = !service.has_ports();

    for (name, value) in service.pairs(&["environment"]) {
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

/// The port as the command of a service names it: a number, or a variable without a default.
fn port(file: &ComposeFile, service: &Service) -> String {
    let mapping = service.items("ports").chain(service.items("expose")).next().and_then(|(_, node)| node.text());
    if let Some(variable) = mapping.and_then(|mapping| capture(pattern!(r"(\$\w+|\$\{\w+\})(?:/tcp)?$"), mapping)) {
        return variable.to_owned();
    }
    file.port(service, &Values::new()).map_or_else(|| DEFAULT_PORT.to_owned(), |port| port.to_string())
}

/// A shell command. A string is used verbatim, and the items of a list are quoted.
fn command(node: &Node) -> String {
    if let Some(text) = node.text() {
        return text.to_owned();
    }

    let words: Vec<_> = node.items().iter().filter_map(|word| word.text()).map(quoted).collect();
    words.join(" ")
}
