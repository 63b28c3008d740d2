//! Kamal's `config/deploy.yml`: roles, variables and volumes. Its hosts and its registry have no meaning here.

use std::collections::BTreeMap;

use common::manifest::variable_name;
use common::pattern::pattern;

use super::add_disk;
use crate::draft::programs::{image_of, program};
use crate::draft::{Draft, Process, WEB, label};
use crate::evidence::dockerfile;
use crate::formats::document::Declaration;
use crate::platforms::reader;
use crate::source::Source;

pub(super) const FILE: &str = "config/deploy.yml";
/// The files of the destination for production, which `kamal deploy -d production` merges over [`FILE`].
const PRODUCTION_FILES: [&str; 2] = ["config/deploy.production.yml", "config/deploy.prod.yml"];
/// The directory of the code in the image that Rails generates.
const RAILS_DIRECTORY: &str = "/rails";

/// True if the project has the file for Kamal, and not for another tool.
pub(super) fn has_file(source: &Source<'_>) -> bool {
    let names_service = |file| source.text(file).is_some_and(|text| pattern!(r"(?m)^service:").is_match(&text));
    source.has(FILE) && [FILE].into_iter().chain(PRODUCTION_FILES).any(names_service)
}

/// Adds the file with its destination for production, if the project has it for Kamal.
pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    if !has_file(source) {
        return;
    }
    draft.used_declarations.insert(FILE.to_owned());

    // Kamal runs the Ruby in the file first, so a working file need not be valid YAML.
    let read_file = |path: &str| (source.read)(path).map(|text| without_preparations(&text));
    let source = &Source { read: &read_file, ..*source };
    let mut root = match Declaration::open(source, FILE) {
        Ok(root) => root,
        Err(fault) => return draft.warn(format!("{fault}, so its roles, variables and volumes are left out")),
    };

    merge_production(source, &mut root, draft);
    read(source, &root, draft);
    reader::name_unused(FILE, &root, draft);
}

/// Merges the destination for production over the base file, and names the other destinations.
fn merge_production(source: &Source<'_>, root: &mut Declaration, draft: &mut Draft) {
    let production = PRODUCTION_FILES.into_iter().find(|file| source.has(file));
    if let Some(file) = production {
        match root.merge_yaml(source, file) {
            Ok(()) => draft.explain(file, format!("it is merged over {FILE}")),
            Err(fault) => {
                draft.warn(format!("{fault}, so only {FILE} is used, whose values may not be for production"));
            }
        }
    }

    let destination = pattern!(r"^config/deploy\.[\w.-]+\.yml$");
    for file in source.find(|path| destination.is_match(path) && Some(path) != production) {
        draft.notice(format!("{file} is not read: of Kamal's destinations, only `production` or `prod` is used"));
    }
}

/// Empties the lines of Ruby that only load a library or assign a value. Conditions stay, because without them, the
/// lines of all their branches would apply.
fn without_preparations(text: &str) -> String {
    pattern!(r"(?m)^[ \t]*<%-? *(#|require\b|Dotenv\b|\w+ *= ).*%>").replace_all(text, "").into_owned()
}

fn read(source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    root.ignore("service image require_destination registry ssh aliases asset_path builder.arch proxy.ssl");

    let variables = read_variables(source, root, draft);
    if !variables.is_empty() {
        let names = Vec::from_iter(variables.keys().map(String::as_str)).join(", ");
        draft.explain(FILE, format!("its values are used for {names}"));
    }
    draft.env.extend(variables);

    add_roles(source, root, draft);
    for (entry, volume) in root.texts("volumes") {
        match data_directory(volume) {
            Some(path) => add_volume(source, path, &entry.place, draft),
            None => draft.notice(format!(
                "{}: the volume `{volume:.80}` is left out, because it is not a writable directory with a source",
                entry.place
            )),
        }
    }
}

/// The plain variables of the file or of a role. Warns about each secret that the application lacks.
fn read_variables(source: &Source<'_>, parent: &Declaration, draft: &mut Draft) -> BTreeMap<String, String> {
    // These lead to Kamal's accessories, which the cluster's services replace.
    let is_for_database = |name: &str| pattern!(r"DATABASE|^DB_|POSTGRES|MYSQL|REDIS").is_match(name);

    for (entry, secret) in parent.texts("env.secret") {
        let place = &entry.place;
        let name = secret.split(':').next().unwrap_or_default();
        if source.existing.variables.contains_key(name) {
            continue;
        }

        if variable_name(name).is_err() {
            draft.notice(format!("{place}: the secret `{secret:.80}` is left out, because that is not a valid name"));
        } else if is_for_database(name) {
            draft.notice(format!(
                "{place}: the secret {name} is left out, because the cluster's databases set their own variables"
            ));
        } else {
            draft.warn(format!("{place}: Kamal passes the secret {name}: set it with `pm env set APP {name}`"));
        }
    }

    // Without secrets, the variables may be directly below `env`.
    let mut entries = parent.all("env.clear.*");
    entries.extend(parent.all("env.*").into_iter().filter(|entry| entry.key != "secret"));
    entries
        .into_iter()
        .filter(|entry| !is_for_database(&entry.key))
        .filter_map(|entry| {
            let value = entry.read("", |value| (!value.contains("<%")).then_some(value))?;
            Some((entry.key.clone(), value.to_owned()))
        })
        .collect()
}

/// Adds each role with a command as a worker, except for the role that gets the requests.
fn add_roles(source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    let primary_role = root.text("primary_role").unwrap_or(WEB);
    let image = image_of(draft);

    // Taking a text marks it as used. These texts are hosts.
    for path in ["servers", "servers.*", "servers.*.host", "servers.*.hosts"] {
        root.texts(path).for_each(drop);
    }

    for role in root.all("servers.*") {
        let is_declared = draft.processes.iter().any(|process| process.name == label(&role.key));
        if role.key == primary_role || role.key == WEB || is_declared {
            continue;
        }
        let Some(command) = role.read("cmd", |command| (!command.contains("<%")).then_some(command)) else {
            continue;
        };

        let mut process = Process::new(&role.key, program(image.as_ref(), command), &role.place);
        process.is_worker = true;
        process.env = read_variables(source, role, draft);
        // That daemon needs root, and its crash would fail the deployment.
        if pattern!(r"\bcrond? -f\b").is_match(command) {
            process.quantity = Some(0);
            draft.warn(format!(
                "{}: `{}` is not started, because it runs the system's cron: add its jobs with `pm cron add APP`",
                role.place, process.name
            ));
        }

        draft.lacks_web |= draft.has_no_processes();
        draft.add_process(process);
    }
}

/// The path in the container of a volume such as `name:/path`. None for a file, a socket or a read-only volume.
fn data_directory(volume: &str) -> Option<&str> {
    let mut parts = volume.split(':').skip(1);
    let path = parts.next()?.trim_end_matches('/');
    let is_read_only = parts.next().is_some_and(|options| options.split(',').any(|option| option == "ro"));
    let is_file = pattern!(r"[^/]\.\w+$").is_match(path);
    (!is_read_only && !is_file).then_some(path)
}

fn add_volume(source: &Source<'_>, path: &str, place: &str, draft: &mut Draft) {
    let code_directory = dockerfile::working_directory(source).unwrap_or_else(|| RAILS_DIRECTORY.to_owned());
    let in_project = path.strip_prefix(&format!("{code_directory}/"));

    match in_project {
        Some(directory) if !draft.is_image() => {
            draft.explain(place, format!("the volume at {path} becomes `{directory}`"));
            draft.keep(&format!("{directory}/"), place);
        }
        Some(_) | None => add_disk(path, place, draft),
    }
}
