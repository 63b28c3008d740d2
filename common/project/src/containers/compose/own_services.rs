//! The services of a compose file that run the project's own image in production. They are the plan for its Dockerfile.

use common::launch::quoted;
use common::manifest::parse_foreign;
use common::manifest::tree::{Entry, Node};

use super::own_variables::{self, ServiceContext, UNKNOWN, Values, beside, fill, filled, is_usable};
use super::{FileServices, add_other_images, command, data_directories, is_public, port, product_of};
use crate::containers::docker::choice::{DEVELOPMENT, FILES_MAX, PRODUCTION, UNRELATED, has_word};
use crate::containers::docker::{FILE, built_file, is_development_server};
use crate::plan::draft::{Command, Draft, Keys, Process, Program, WEB};
use crate::{MARKER_FILES, Source};

/// Words in the names of services that run once.
const ONE_OFF: &str = "init migrate migration migrations migrator setup";
/// Words in the names of services that are not the site, even if they have a port.
const BACKGROUND_WORDS: &str = "beat celery cron flower migrate migrations scheduler sidekiq worker";

/// A compose file, divided by the image of its services.
pub(crate) struct OwnServices {
    file: String,
    /// The services with the project's image. The first gets the requests.
    own: Vec<Entry>,
    others: Vec<Entry>,
}

/// How a compose file builds the project's image.
#[derive(Default)]
pub(crate) struct OwnBuild {
    /// The directory that the build sees, relative to the project.
    pub(crate) context: String,
    pub(crate) stage: Option<String>,
    pub(crate) arguments: Values,
}

/// The order in which services qualify for getting the requests. The lowest is best, and earlier fields count more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SiteRank {
    is_not_named_web: bool,
    is_background: bool,
    has_no_port: bool,
}

impl SiteRank {
    fn of(service: &Entry) -> Self {
        Self {
            is_not_named_web: service.key != WEB,
            is_background: has_word(&service.key, BACKGROUND_WORDS),
            has_no_port: !is_public(&service.value),
        }
    }
}

impl OwnServices {
    /// Reads the compose file that fits best. Among variants, the shortest name is usually the plainest setup.
    pub(crate) fn find(source: &Source<'_>, draft: &mut Draft) -> Option<Self> {
        let mut files = Vec::from_iter(source.paths);
        files.retain(|path| has_word(path, "compose") && has_word(path, "yml yaml"));
        files.retain(|path| !has_word(path, DEVELOPMENT) && !has_word(path, "local off override"));
        files.sort_by_key(|path| (!has_word(path, PRODUCTION), path.contains('/'), path.len()));

        let dockerfile = built_file(source);
        let names = project_names(&draft.name, source);
        files.into_iter().take(FILES_MAX).cloned().find_map(|file| {
            let root = parse(source, &file, draft)?;
            let services = super::services_of(&root).iter().cloned();
            let builds_dockerfile = |entry: &Entry| Some(built_paths(&file, &entry.value)?.dockerfile == dockerfile);
            let builder = services.clone().find(|entry| builds_dockerfile(entry) == Some(true));
            let runs_own_image = |entry: &Entry| match (text(&entry.value, "image"), &builder) {
                (None, _) => false,
                (image, Some(builder)) => image == text(&builder.value, "image"),
                (Some(image), None) => names.iter().any(|name| name == product_of(&image)),
            };
            let is_own = |entry: &Entry| builds_dockerfile(entry).unwrap_or_else(|| runs_own_image(entry));
            let (mut own, others): (Vec<_>, _) = services.partition(is_own);

            own.sort_by_key(SiteRank::of);
            (!is_for_development(&file, &own.first()?.value)).then_some(Self { file, own, others })
        })
    }

    /// The build of the project's image, if the file has one.
    pub(crate) fn build(&self) -> Option<OwnBuild> {
        self.own.iter().find_map(|Entry { value, .. }| {
            let context = built_paths(&self.file, value)?.context;
            let build = value.get("build")?;
            let mut arguments = filled(build.get("args"), &Values::new());
            arguments.retain(|name, value| is_usable(name, value));
            Some(OwnBuild { context, stage: text(build, "target"), arguments })
        })
    }

    /// Adds the databases, volumes, variables and processes. `image` has the parameters that all processes share.
    pub(crate) fn add(&self, source: &Source<'_>, image: &Keys, draft: &mut Draft) {
        let Self { file, own, others } = self;
        draft.variables_without_value = Some(Vec::new());
        draft.notice(format!(
            "only the builds, commands, variables, databases and data volumes of {file} are used, and not its mounted \
             files or other keys"
        ));

        let read = |entry: &Entry| own_variables::read(source, file, &entry.value, draft);
        let values_by_service = Vec::from_iter(own.iter().map(read));
        let pairs =
            values_by_service.iter().flatten().map(|(name, value)| (name.clone(), Some(value.replace(UNKNOWN, ""))));
        add_other_images(source, FileServices { file, others, buildable: own }, &[pairs.collect()], draft);

        let web_values = values_by_service.first().cloned().unwrap_or_default();
        for (entry, mut values) in own.iter().zip(values_by_service) {
            let service = &*entry.value;
            let is_worker = !draft.has_no_processes();
            let reason = format!("{file}:{}", entry.position.line);
            let name = if is_worker { &entry.key } else { WEB };
            let has_profile = is_worker && service.get("profiles").is_some();
            if has_profile || has_word(name, DEVELOPMENT) {
                draft.notice(format!("{reason}: `{name}` is optional, and is left out"));
                continue;
            }

            data_directories::add_mounts(source, service, &reason, draft);
            let port = fill(&port(service), &values);
            values.retain(|name, value| !is_worker || web_values.get(name) != Some(value));
            let context = ServiceContext { reason: &reason, port: &port, others };
            own_variables::adapt(source, context, &mut values, draft);

            let mut keys = image.clone();
            let mut command_line = Vec::new();
            for (key, parameter) in [("entrypoint", "entrypoint"), ("command", "launch_command")] {
                let template = service.get(key).map(command).unwrap_or_default();
                if template.split(['&', ';', '|']).any(has_password) {
                    draft.refuse(format!(
                        "{reason}: the {key} of `{name}` contains a password: \
                         replace it with a variable that has no default, and set that with `pm env set`"
                    ));
                } else if !template.trim().is_empty() {
                    let mut text = fill(template.trim(), &values);
                    // The instance's shell has the secrets and the settings.
                    if text.contains(UNKNOWN) {
                        text = format!("sh -c {}", quoted(&template.replace("$$", "$")));
                    }
                    keys.insert(parameter, text.replace('%', "%%").into());
                    command_line.push(text);
                }
            }

            let mut process = Process::new(name, Program::Image(keys), &reason);
            if has_word(name, ONE_OFF) && !command_line.is_empty() {
                draft.release_commands.push(Command::new(command_line.join(" "), &reason));
                for variable in values.keys() {
                    draft.warn(format!(
                        "{reason}: `{name}` runs with the variables of `web`, so its own {variable} is left out"
                    ));
                }
                continue;
            } else if !is_worker {
                draft.env.append(&mut values);
                if let Ok(port) = port.parse::<u16>()
                    && service.one_or_more("ports").count() == 1
                {
                    process.keys.insert("port", port.into());
                }
            }

            process.is_worker = is_worker;
            process.env = values;
            draft.processes.push(process);
        }
    }
}

/// Reads a file that may be the plan. Refuses a broken file, unless it is a sample, and names the keys that are not
/// followed.
fn parse(source: &Source<'_>, file: &str, draft: &mut Draft) -> Option<std::rc::Rc<Node>> {
    let parsed = parse_foreign(&source.text(file).filter(|text| text.contains(':'))?);
    if let Err(fault) = &parsed
        && !has_word(file, UNRELATED)
    {
        draft.refuse(format!(
            "{file}:{}: {}. Correct the file, or rename it to {file}.off to continue without what it declares",
            fault.line, fault.message
        ));
    }
    let (root, _) = parsed.ok()?;

    let keys = super::services_of(&root).iter().flat_map(|service| service.value.entries());
    for Entry { key, position, .. } in keys.chain(root.entries()) {
        if key == "extends" || key == "include" {
            draft.warn(format!(
                "{file}:{}: `{key}` is not followed, so variables, volumes or services may be missing: \
                 copy them into this file",
                position.line
            ));
        }
    }
    Some(root)
}

/// True if a command spells out a password, as in `--password admin`, `-p admin` or `${PASSWORD:-admin}`.
fn has_password(command: &str) -> bool {
    let text = command.replace(":-", " ");
    let mut words = Vec::from_iter(text.split([' ', '\n', '=', '"', '\'']));
    words.retain(|word| !word.is_empty());
    let has_other_meaning = has_word(command, "cargo cp mkdir npm npx nx tar time tsc");

    words.iter().zip(words.iter().skip(1)).any(|(name, value)| {
        let is_long_option = name.starts_with("--") && !name.starts_with("--no-");
        let is_option = is_long_option || name.contains("${");
        // `-p` also takes ports, addresses and paths.
        let is_word = value.contains(char::is_alphabetic) && !value.contains(['/', '.', ':']);
        let is_short = *name == "-p" && is_word && !has_other_meaning;
        let is_long = is_option && name.to_lowercase().ends_with("password");
        (is_short || is_long) && value.starts_with(char::is_alphanumeric)
    })
}

/// The text under a key, with the defaults of its variables.
fn text(node: &Node, key: &str) -> Option<String> {
    Some(fill(node.get(key)?.text()?, &Values::new()).replace(UNKNOWN, ""))
}

/// The paths that a service is built from, relative to the project.
struct BuildPaths {
    context: String,
    dockerfile: String,
}

fn built_paths(file: &str, service: &Node) -> Option<BuildPaths> {
    let build = service.get("build")?;
    let context = text(service, "build").or_else(|| text(build, "context"));
    let context = beside(file, &context.unwrap_or_default())?;
    let dockerfile = text(build, "dockerfile").unwrap_or_else(|| FILE.to_owned());
    let dockerfile = beside(&format!("{context}/"), &dockerfile)?;
    Some(BuildPaths { context, dockerfile })
}

/// The possible names of the published image: those of the application, its package, its repository and its `WORKDIR`.
fn project_names(name: &str, source: &Source<'_>) -> Vec<String> {
    let texts = MARKER_FILES.map(|file| source.text(file).unwrap_or_default());
    let text = texts.join("\n") + &crate::containers::docker::built_text(source);
    let mut lines = Vec::from_iter(text.lines());
    lines.retain(|line| has_word(line, "module name opencontainers repository workdir"));

    lines
        .iter()
        .chain([&name])
        .flat_map(|line| {
            let line = line.trim_end_matches(['"', ',', '/', ' ', '\\']);
            line.rsplit(['"', '/', ' ']).take(1)
        })
        .map(str::to_lowercase)
        .collect()
}

/// True for a read-only mount, in the short or the long syntax.
fn is_read_only(mount: &Node) -> bool {
    let options = mount.text().and_then(|short| short.splitn(3, ':').nth(2));
    options.is_some_and(|options| has_word(options, "ro"))
        || text(mount, "read_only").is_some_and(|flag| has_word(&flag, "true"))
}

/// True if a service mounts the source, or has a stage, a server or an environment for development.
fn is_for_development(file: &str, service: &Node) -> bool {
    // A server that runs from its checkout mounts it read-only, and starts again after a reboot.
    let restarts = text(service, "restart").is_some_and(|when| has_word(&when, "always unless"));
    let mounts_source = service
        .one_or_more("volumes")
        .filter(|mount| !(restarts && is_read_only(mount)))
        .filter_map(super::mounts::source_of)
        .filter_map(|mount| beside(file, mount.split(':').next()?))
        .any(|path| path == "." || path == "src");

    let mut modes = filled(service.get("environment"), &Values::new());
    modes.retain(|name, value| name.ends_with("_ENV") && has_word(value, DEVELOPMENT));
    let stage = service.get("build").and_then(|build| text(build, "target"));

    mounts_source
        || !modes.is_empty()
        || has_word(&stage.unwrap_or_default(), DEVELOPMENT)
        || is_development_server(&service.get("command").map(command).unwrap_or_default())
}
