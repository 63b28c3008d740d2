//! `render.yaml`: services with their commands, variables and disks, and databases.

use common::launch::quoted;
use common::manifest::service::{POSTGRES, REDIS};
use common::manifest::variable_name;
use common::network::Network;
use serde_json::json;

use super::{accept_dockerfile, add_build, add_disk, health};
use crate::draft::cron::{Cron, CronAction, CronPlatform, ImportedCron};
use crate::draft::database::Database;
use crate::draft::programs::{image_of, program};
use crate::draft::{Command, Draft, Keys, Process, Program, WEB, generate_secret, label};
use crate::evidence::dockerfile::choice::has_word;
use crate::evidence::frameworks::{SECRET_LENGTH, URL};
use crate::formats::document::Declaration;
use crate::source::Source;

pub(super) const FILE: &str = "render.yaml";

/// The file, and the image if the project is built as one.
struct Blueprint<'a> {
    source: &'a Source<'a>,
    root: &'a Declaration,
    image: Option<Keys>,
}

pub(super) fn add(source: &Source<'_>, root: &Declaration, draft: &mut Draft) {
    root.ignore("projects.name");
    let blueprint = Blueprint { source, root, image: image_of(draft) };

    let (caches, mut services): (Vec<_>, Vec<_>) = list(root, "services")
        .into_iter()
        .partition(|service| matches!(service.text("type"), Some("keyvalue" | "redis")));
    for node in list(root, "databases") {
        let version = node.text("postgresMajorVersion").unwrap_or_default();
        let image = format!("postgres:{version}");
        add_database(database(node, POSTGRES).with_image(&image, source), draft);
    }
    for node in caches {
        add_database(database(node, REDIS), draft);
    }

    // The first service for requests becomes `web`.
    services.sort_by_key(|service| service.text("type") != Some("web"));
    let mut is_first = true;
    for service in services {
        let name = service.text("name").unwrap_or("worker");
        let is_in_root = [".", "./", ""].contains(&service.text("rootDir").unwrap_or_default());
        if is_in_root && (is_first || service.get("image").is_none()) {
            blueprint.add_service(service, if is_first { WEB } else { name }, draft);
            is_first = false;
        } else {
            service.ignore("*");
            draft.warn(format!(
                "{}: `{name:.80}` is built from another directory or image, and is left out: \
                 deploy it as a separate application",
                service.place
            ));
        }
    }
}

/// The resources of a kind, at the top or in the environment for production of each project.
pub(super) fn list<'a>(root: &'a Declaration, kind: &str) -> Vec<&'a Declaration> {
    let environments = root.all("projects").into_iter().filter_map(production_environment);
    let parents = [root].into_iter().chain(environments);
    parents.flat_map(|parent| parent.all(kind)).filter(|resource| !resource.children.is_empty()).collect()
}

/// The environment of a project that is named after production, or else its first.
fn production_environment(project: &Declaration) -> Option<&Declaration> {
    let environments = project.all("environments");
    let accept_production = |name| has_word(name, "prod production").then_some(());
    let named = environments.iter().find(|environment| environment.read("name", accept_production).is_some());

    let environment = *named.or_else(|| environments.first())?;
    environment.ignore("name");
    Some(environment)
}

/// The beginning of a web service's list of allowed addresses, unless it admits everyone.
pub(super) fn allow_list(service: &Declaration) -> Option<&Declaration> {
    let is_open = service.texts("ipAllowList.source").any(|(_, network)| network == "0.0.0.0/0");
    if is_open || service.text("type") != Some("web") {
        return None;
    }
    service.get("ipAllowList")
}

/// Carries a restriction of access over to a type. `review` refuses a list that is not carried over.
fn restrict_access(service: &Declaration, name: &str, draft: &mut Draft) {
    draft.restrictions.entry(label(name)).or_default();

    let mut restriction = ("public", json!(false));
    if let Some(first) = allow_list(service) {
        let parse = |entry: &Declaration| entry.text("source")?.parse::<Network>().ok();
        let networks: Option<Vec<_>> = service.all("ipAllowList").into_iter().map(parse).collect();
        match networks {
            Some(networks) => restriction = ("access", json!({ "networks": networks })),
            // An empty list blocks all visitors.
            None if first.children.is_empty() && first.text("").is_none() => {}
            None => return,
        }
        draft.used_declarations.insert(first.place.clone());
        draft.explain(&first.place, format!("access to `{name}` is restricted"));
    } else if service.text("type") != Some("pserv") {
        return;
    }

    draft.restrictions.insert(label(name), Some(restriction));
}

fn database(node: &Declaration, plugin: &'static str) -> Database {
    // Databases have no public address here.
    node.ignore("plan region ipAllowList");

    Database::new(node.text("name").unwrap_or("db"), plugin, &node.place)
}

/// Adds a database in place of the database that a compose file has for development.
fn add_database(database: Database, draft: &mut Draft) {
    draft.databases.retain(|earlier| earlier.plugin != database.plugin || earlier.reason.starts_with(FILE));
    draft.databases.push(database);
}

impl Blueprint<'_> {
    fn add_service(&self, service: &Declaration, name: &str, draft: &mut Draft) {
        let reason = &service.place;
        service.ignore("plan region repo branch autoDeploy autoDeployTrigger disk.name ipAllowList");
        accept_dockerfile(service, "dockerfilePath", draft);

        // A guess could make a private service public.
        let kind = service.text("type").unwrap_or_default();
        if matches!(kind, "web" | "pserv" | "worker" | "cron") {
            restrict_access(service, name, draft);
        } else {
            draft.refuse(format!(
                "{reason}: `type` must be web, pserv, worker, cron or keyvalue, in lower case: correct `{kind:.80}`"
            ));
        }

        let runtime = service.text("runtime").or_else(|| service.text("env"));
        // Commands for an image do not work without the image, and commands for a language may not work in an image.
        let has_commands = self.image.is_some() == matches!(runtime, Some("docker" | "image"));
        let command = |key| has_commands.then(|| service.text(key)).flatten();
        let start = command("startCommand").or_else(|| command("dockerCommand"));

        if self.image.is_none()
            && let Some(build) = command("buildCommand")
        {
            add_build(self.source, build, reason, draft);
        }
        if name == WEB {
            draft.release_commands.extend(command("preDeployCommand").map(|command| Command::new(command, reason)));
        }

        let site = command("staticPublishPath").map(|root| Program::Files(root.trim_start_matches("./").to_owned()));
        let mut variables = self.variables(service);
        if let Some(runspec) = service.text("schedule") {
            let exports = Self::take_exports(&mut variables, draft);
            let cron = start.map(|command| Cron {
                imported: Some(ImportedCron::new(CronPlatform::Render, service.text("name"), command)),
                ..Cron::new(runspec, CronAction::Shell(format!("{exports}{command}")), reason)
            });
            if cron.and_then(|cron| draft.add_cron(cron)).is_none() {
                draft.warn(format!("{reason}: the cron is left out: add it with `pm cron add APP`"));
            }
        } else if let Some(program) = site.or_else(|| Some(program(self.image.as_ref(), start?))) {
            let mut process = Process::new(name, program, reason);
            process.is_worker = kind != "web";
            draft.processes.retain(|other| other.name != process.name);
            let position = if name == WEB { 0 } else { draft.processes.len() };
            draft.processes.insert(position, process);
        } else if name != WEB {
            return draft.warn(format!("{reason}: `{name:.80}` has no command for this build, and is left out"));
        }

        if let Some(process) = draft.processes.iter_mut().find(|process| process.name == name) {
            process.keys.extend(service.read("healthCheckPath", health));
        }
        for variable in variables {
            self.add_variable(variable, name, draft);
        }
        if let Some(path) = service.text("disk.mountPath") {
            add_disk(path, reason, draft);
        }
    }

    /// The variables of a service, including the variables of its groups.
    fn variables<'a>(&'a self, service: &'a Declaration) -> Vec<&'a Declaration> {
        let mut owners = list(self.root, "envVarGroups");
        owners.retain(|group| {
            let is_group = |name| (Some(name) == group.text("name")).then_some(());
            service.all("envVars.fromGroup").into_iter().any(|name| name.read("", is_group).is_some())
        });
        owners.push(service);
        Vec::from_iter(owners.iter().flat_map(|owner| owner.all("envVars")))
    }

    /// Turns the plain variables of a cron into the beginning of its command, because a cron shares its environment
    /// with `web`.
    fn take_exports(variables: &mut Vec<&Declaration>, draft: &Draft) -> String {
        let mut exports = Vec::new();
        variables.retain(|variable| {
            let Some((name, value)) = variable.text("key").zip(variable.text("value")) else {
                return true;
            };
            let is_shared = draft.env.get(name).is_some_and(|shared| shared == value);
            if is_shared || variable_name(name).is_err() {
                return true;
            }

            exports.push(format!("export {name}={}; ", quoted(value)));
            false
        });

        exports.concat()
    }

    fn add_variable(&self, variable: &Declaration, type_name: &str, draft: &mut Draft) {
        let Some(name) = variable.text("key") else {
            return;
        };

        variable.ignore("sync fromService.type");
        let origin = variable.get("fromDatabase").or_else(|| variable.get("fromService"));
        let part = |key| origin.and_then(|origin| origin.text(key));
        let database = draft.databases.iter_mut().find(|database| Some(database.name.as_str()) == part("name"));
        let own_address = match part("envVarKey") {
            Some("RENDER_EXTERNAL_URL") => Some(URL),
            Some("RENDER_EXTERNAL_HOSTNAME") => Some("${{app.hostname}}"),
            Some(_) | None => None,
        };

        if let Some((database, template)) = database.zip(part("property").and_then(credential)) {
            database.set(name, template);
        } else if let Some(value) = variable.text("value").or(own_address) {
            // The variables of `web` are also for the build, the release commands and the crons.
            let owner = draft.processes.iter_mut().find(|process| type_name != WEB && process.name == label(type_name));
            let env = owner.map_or(&mut draft.env, |process| &mut process.env);
            env.insert(name.to_owned(), value.to_owned());
        } else if variable.text("generateValue").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
            generate_secret(self.source.existing, name, SECRET_LENGTH, &variable.place, draft);
        } else if !self.source.existing.variables.contains_key(name)
            && !draft.has_variable(name)
            && !draft.needs.generated.contains_key(name)
        {
            draft.warn(format!("{}: `{name}` has no value: run `pm env set APP {name}`", variable.place));
        }
    }
}

/// The template for a property of a database.
fn credential(property: &str) -> Option<&'static str> {
    Some(match property {
        "connectionString" => "{url}",
        "host" => "{hostname}",
        "port" => "{port}",
        "hostport" => "{hostname}:{port}",
        "user" => "{username}",
        "password" => "{password}",
        "database" => "{database}",
        _ => return None,
    })
}
