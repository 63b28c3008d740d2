//! `render.yaml`: services with their commands, variables and disks, and databases.

use common::cron::Schedule;
use common::manifest::parse_foreign;
use common::manifest::service::{POSTGRES, REDIS};
use common::manifest::tree::Node;
use serde_json::json;

use super::{add_build, add_disk, image_of, program};
use crate::languages::frameworks::{SECRET_LENGTH, URL};
use crate::plan::draft::database::Database;
use crate::plan::draft::{Command, Cron, Draft, Keys, Process, Program, WEB, label};
use crate::{Source, needs};

pub(super) const FILE: &str = "render.yaml";
/// The keys of a service that are read, or have no meaning here.
const KNOWN_KEYS: [&str; 19] = [
    "type",
    "name",
    "runtime",
    "env",
    "plan",
    "region",
    "repo",
    "branch",
    "autoDeploy",
    "autoDeployTrigger",
    "rootDir",
    "buildCommand",
    "startCommand",
    "dockerCommand",
    "preDeployCommand",
    "staticPublishPath",
    "healthCheckPath",
    "schedule",
    "disk",
];

/// The file, and the image if the project is built as one.
struct Blueprint<'a> {
    source: &'a Source<'a>,
    root: &'a Node,
    image: Option<Keys>,
}

pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    let root = match parse_foreign(&source.text(FILE).unwrap_or_default()) {
        Ok((root, _)) => root,
        Err(fault) => return draft.leave_out(format!("{FILE}:{}: {}", fault.line, fault.message)),
    };
    let blueprint = Blueprint {
        source,
        root: &root,
        image: image_of(draft),
    };
    let (caches, mut services): (Vec<&Node>, Vec<&Node>) = blueprint
        .list("services")
        .partition(|service| matches!(text(service, "type"), Some("keyvalue" | "redis")));
    for node in blueprint.list("databases") {
        let image = format!(
            "postgres:{}",
            text(node, "postgresMajorVersion").unwrap_or_default()
        );
        add_database(database(node, POSTGRES).with_image(&image, source), draft);
    }
    for node in caches {
        add_database(database(node, REDIS), draft);
    }
    // The first service for requests becomes `web`.
    services.sort_by_key(|service| text(service, "type") != Some("web"));
    let mut is_first = true;
    for service in services {
        let name = text(service, "name").unwrap_or("worker");
        let is_here =
            text(service, "rootDir").is_none_or(|directory| [".", "./", ""].contains(&directory));
        if is_here && (is_first || service.get("image").is_none()) {
            blueprint.add_service(service, if is_first { WEB } else { name }, draft);
            is_first = false;
        } else {
            draft.warn(format!("{}: `{name:.80}` has other code, and is left out: deploy it as a separate application", place(service)));
        }
    }
}

fn text<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    node.get(key)?.text()
}

fn place(node: &Node) -> String {
    format!("{FILE}:{}", node.position.line)
}

fn database(node: &Node, plugin: &'static str) -> Database {
    Database::new(text(node, "name").unwrap_or("db"), plugin, &place(node))
}

/// Adds a database in place of the one that a compose file has for development.
fn add_database(database: Database, draft: &mut Draft) {
    draft
        .databases
        .retain(|other| other.plugin != database.plugin || other.reason.starts_with(FILE));
    draft.databases.push(database);
}

impl Blueprint<'_> {
    /// The resources of a kind, at the top or in the first environment of each project.
    fn list<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Node> {
        let projects = self.root.one_or_more("projects");
        let environments =
            projects.filter_map(|project| project.one_or_more("environments").next());
        [self.root]
            .into_iter()
            .chain(environments)
            .flat_map(move |parent| parent.one_or_more(kind))
    }

    fn add_service(&self, service: &Node, name: &str, draft: &mut Draft) {
        let reason = place(service);
        let runtime = text(service, "runtime").or_else(|| text(service, "env"));
        // Commands for an image do not work without it, and those for a language may not work in one.
        let has_commands = self.image.is_some() == matches!(runtime, Some("docker" | "image"));
        let command = |key| text(service, key).and_then(|command| has_commands.then_some(command));
        let start = command("startCommand").or_else(|| command("dockerCommand"));
        if let Some(build) = command("buildCommand")
            && self.image.is_none()
        {
            add_build(self.source, build, &reason, draft);
        }
        if name == WEB {
            draft
                .release
                .extend(command("preDeployCommand").map(|command| Command::new(command, &reason)));
        }
        let site = command("staticPublishPath")
            .map(|root| Program::Files(root.trim_start_matches("./").to_owned()));
        if let Some(runspec) = text(service, "schedule") {
            add_cron((runspec, start), &reason, draft);
        } else if let Some(program) = site.or_else(|| Some(program(self.image.as_ref(), start?))) {
            let mut process = Process::new(name, program, &reason);
            process.is_worker = text(service, "type") != Some("web");
            draft.processes.retain(|other| other.name != process.name);
            draft.processes.insert(
                if name == WEB {
                    0
                } else {
                    draft.processes.len()
                },
                process,
            );
        } else if name != WEB {
            return draft.warn(format!(
                "{reason}: `{name:.80}` has no command for this build, and is left out"
            ));
        }
        if let Some(path) = text(service, "healthCheckPath").filter(|path| path.starts_with('/'))
            && let Some(process) = draft
                .processes
                .iter_mut()
                .find(|process| process.name == name)
        {
            process.keys.insert("health", json!({ "path": path }));
        }
        for variable in self.variables(service) {
            self.add_variable(variable, name, draft);
        }
        if let Some(path) = service.get("disk").and_then(|disk| text(disk, "mountPath")) {
            add_disk(path, &reason, draft);
        }
        let others = service
            .entries()
            .iter()
            .filter(|entry| entry.key != "envVars" && !KNOWN_KEYS.contains(&entry.key.as_str()));
        for entry in others {
            draft.notice(format!(
                "{FILE}:{}: `{:.80}` is not carried over",
                entry.position.line, entry.key
            ));
        }
    }

    /// The variables of a service, with those of its groups.
    fn variables<'a>(&'a self, service: &'a Node) -> impl Iterator<Item = &'a Node> {
        let is_used = |group: &&Node| {
            service
                .one_or_more("envVars")
                .any(|variable| text(variable, "fromGroup") == text(group, "name"))
        };
        let groups = self.list("envVarGroups").filter(is_used);
        groups
            .chain([service])
            .flat_map(|owner| owner.one_or_more("envVars"))
    }

    fn add_variable(&self, variable: &Node, process: &str, draft: &mut Draft) {
        let Some((name, existing)) = text(variable, "key").zip(self.source.existing) else {
            return;
        };
        let origin = variable
            .get("fromDatabase")
            .or_else(|| variable.get("fromService"));
        let part = |key| origin.and_then(|origin| text(origin, key));
        let database = draft
            .databases
            .iter_mut()
            .find(|database| Some(database.name.as_str()) == part("name"));
        let own_address = match part("envVarKey") {
            Some("RENDER_EXTERNAL_URL") => Some(URL),
            Some("RENDER_EXTERNAL_HOSTNAME") => Some("${{app.hostname}}"),
            Some(_) | None => None,
        };
        if let Some((database, template)) = database.zip(part("property").and_then(credential)) {
            database.set(name, template);
        } else if let Some(value) = text(variable, "value").or(own_address) {
            // Those of `web` are also for the build, the release commands and the crons.
            let own = draft
                .processes
                .iter_mut()
                .find(|own| process != WEB && own.name == label(process));
            own.map_or(&mut draft.env, |own| &mut own.env)
                .insert(name.to_owned(), value.to_owned());
        } else if text(variable, "generateValue")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
        {
            needs::generate(existing, (name, SECRET_LENGTH), &place(variable), draft);
        } else if !existing.variables.contains_key(name)
            && !draft.has_variable(name)
            && !draft.needs.generated.contains_key(name)
        {
            draft.warn(format!(
                "{}: `{name}` has no value: run `pm env set APP {name}`",
                place(variable)
            ));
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

fn add_cron((runspec, command): (&str, Option<&str>), reason: &str, draft: &mut Draft) {
    match (
        Schedule::parse(runspec),
        command,
        draft.processes.first_mut(),
    ) {
        (Ok(_), Some(command), Some(process)) => process.crons.push(Cron {
            runspec: runspec.to_owned(),
            command: command.to_owned(),
            reason: reason.to_owned(),
        }),
        _ => draft.warn(format!(
            "{reason}: the cron is left out: add it with `pm cron add APP`"
        )),
    }
}
