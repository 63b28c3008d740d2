//! The services of a compose file that run the project's own image in production. They are the plan for its Dockerfile.

use common::launch::quoted;
use common::text::shell_word;

use super::file::ComposeFile;
use super::mounts::MountEntry;
use super::own_variables::{self, ServiceContext, UNKNOWN, fill, filled};
use super::public_env::Values;
use super::service::{Service, relative};
use super::{FileServices, add_other_images, command, data_directories, is_image_of, overlay};
use crate::containers::docker::DEFAULT_PORT;
use crate::draft::{Command, Draft, Keys, Process, Program, WEB};
use crate::evidence::dockerfile::choice::{DEVELOPMENT, FILES_MAX, PRODUCTION, UNRELATED, has_word};
use crate::evidence::dockerfile::{self, FILE, built_file, is_development_server};
use crate::source::{MARKER_FILES, Source};

/// Words in the names of services that run once.
const ONE_OFF: &str = "init migrate migration migrations migrator setup";

/// A compose file, divided by the image of its services.
pub(crate) struct OwnServices {
    file: ComposeFile,
    /// The services with the project's image. The first gets the requests.
    own: Vec<Service>,
    others: Vec<Service>,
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
    is_turned_off: bool,
}

impl SiteRank {
    fn of(service: &Service, profiles: &[String]) -> Self {
        Self {
            is_not_named_web: service.name != WEB,
            is_background: has_word(&service.name, overlay::BACKGROUND_WORDS),
            has_no_port: !service.has_ports(),
            is_turned_off: !service.is_enabled_by(profiles),
        }
    }
}

impl OwnServices {
    /// Reads the compose file that fits best. Among variants, the shortest name is usually the plainest setup.
    pub(crate) fn find(source: &Source<'_>, draft: &mut Draft) -> Option<Self> {
        let mut files = Vec::from_iter(source.paths);
        files.retain(|path| has_word(path, "compose") && has_word(path, "yml yaml"));
        files.retain(|path| overlay::may_be_for_production(path));
        files.sort_by_key(|path| (!has_word(path, PRODUCTION), path.contains('/'), path.len()));

        let names = project_names(&draft.name, source);
        files.into_iter().take(FILES_MAX).find_map(|path| {
            let alone = read(source, path, draft)?;
            // If the other files are for development, the file may still be a plan on its own.
            let merged = overlay::merge(&alone, &draft.name, source);
            let is_partial = overlay::changes_only_workers(&alone, &draft.name, source);
            let standalone = (!is_partial).then_some(alone);
            merged.into_iter().chain(standalone).find_map(|file| Self::divide(file, &names, source))
        })
    }

    /// Finds the project's own services; none if the file has no such service for production. `names` has the possible
    /// names of the published image.
    fn divide(file: ComposeFile, names: &[String], source: &Source<'_>) -> Option<Self> {
        let dockerfile = built_file(source);
        let builds_dockerfile = |service: &Service| Some(built_paths(&file, service)?.dockerfile == dockerfile);
        let builder = file.services.iter().find(|service| builds_dockerfile(service) == Some(true));
        let runs_own_image = |service: &Service| {
            let image = file.image(service);
            match builder {
                _ if image.is_empty() => false,
                Some(builder) => image == file.image(builder),
                None => names.iter().any(|name| is_image_of(&image, name)),
            }
        };
        let is_own = |service: &Service| builds_dockerfile(service).unwrap_or_else(|| runs_own_image(service));
        let (mut own, others): (Vec<_>, Vec<_>) = file.services.iter().cloned().partition(is_own);

        let profiles = file.profiles(source);
        own.sort_by_key(|service| SiteRank::of(service, &profiles));
        if is_for_development(&file, own.first()?) {
            return None;
        }
        Some(Self { file, own, others })
    }

    /// The build of the project's image, if the file has one.
    pub(crate) fn build(&self) -> Option<OwnBuild> {
        self.own.iter().find_map(|service| {
            let context = built_paths(&self.file, service)?.context;
            let arguments = own_variables::build_arguments(&self.file, service);
            Some(OwnBuild { context, stage: service.text(&["build", "target"], &self.file.scope), arguments })
        })
    }

    /// The data directories of the project's own services that run.
    pub(super) fn data_volumes(&self, source: &Source<'_>) -> Vec<data_directories::DataVolume> {
        let enabled = self.file.enabled(self.own.first(), source, &mut Draft::default());
        self.own
            .iter()
            .filter(|service| enabled.iter().any(|other| other.name == service.name))
            .filter(|service| !has_word(&service.name, DEVELOPMENT))
            .flat_map(|service| data_directories::volumes_of(source, &self.file, service))
            .collect()
    }

    /// Adds the databases, volumes, variables and processes. `image` has the parameters that all processes share.
    pub(crate) fn add(&self, source: &Source<'_>, image: &Keys, draft: &mut Draft) {
        let file = &self.file;
        draft.variables_without_value = Some(Vec::new());
        self.describe_file(source, draft);
        if let Some(builder) = self.own.iter().find(|service| service.is_built()) {
            own_variables::name_unset_arguments(source, file, builder, draft);
        }

        let enabled = file.enabled(self.own.first(), source, draft);
        let is_enabled = |service: &&Service| enabled.iter().any(|other| other.name == service.name);
        let own = Vec::from_iter(self.own.iter().filter(is_enabled));
        let others = Vec::from_iter(self.others.iter().filter(is_enabled));

        let values_by_service =
            Vec::from_iter(own.iter().map(|service| own_variables::read(source, file, service, draft)));
        let pairs =
            values_by_service.iter().flatten().map(|(name, value)| (name.clone(), Some(value.replace(UNKNOWN, ""))));
        add_other_images(
            source,
            FileServices { file, others: &others, buildable: &self.own },
            &[pairs.collect()],
            draft,
        );

        let web_values = values_by_service.first().cloned().unwrap_or_default();
        for (service, mut values) in own.into_iter().zip(values_by_service) {
            let is_worker = !draft.has_no_processes();
            let reason = service.cause.as_str();
            let name = if is_worker { service.name.as_str() } else { WEB };
            if has_word(name, DEVELOPMENT) {
                draft.notice(format!("{reason}: `{name}` is optional, and is left out"));
                continue;
            }

            data_directories::add_mounts(source, file, service, draft);
            let port = file.port(service, &values);
            let port_text = port.map_or_else(|| DEFAULT_PORT.to_owned(), |port| port.to_string());
            values.retain(|name, value| !is_worker || web_values.get(name) != Some(value));
            let context = ServiceContext { reason, port: &port_text, others: &self.others };
            own_variables::adapt(source, context, &mut values, draft);

            let commands = commands(service, name, &values, draft);
            if has_word(name, ONE_OFF) && !commands.is_empty() {
                let texts = Vec::from_iter(commands.into_iter().map(|(_, text)| text));
                draft.release_commands.push(Command::new(texts.join(" "), reason));
                for variable in values.keys() {
                    draft.warn(format!(
                        "{reason}: `{name}` runs with the variables of `web`, so its own {variable} is left out"
                    ));
                }
                continue;
            }

            let mut keys = image.clone();
            for (parameter, text) in commands {
                keys.insert(parameter, text.replace('%', "%%").into());
            }
            let mut process = Process::new(name, Program::Image(keys), reason);
            if !is_worker {
                draft.env.append(&mut values);
                if let Some(port) = port
                    && service.items("ports").count() == 1
                {
                    process.keys.insert("port", port.into());
                }
            }

            process.is_worker = is_worker;
            process.env = values;
            draft.processes.push(process);
        }
    }

    /// Says which parts of which files are used.
    fn describe_file(&self, source: &Source<'_>, draft: &mut Draft) {
        let name = self.file.name();
        self.file.warn_of_faults(draft);
        draft.notice(format!(
            "only the builds, commands, variables, databases and data volumes of {name} are used, and not its mounted \
             files or other keys"
        ));

        if let [path] = self.file.paths.as_slice()
            && let Some(base) = overlay::base_of(&self.file, source)
        {
            draft.notice(format!(
                "{path} is read without {base}: unless that file is for development, \
                 `pm env set APP COMPOSE_FILE={}` merges them",
                shell_word(&format!("{base}:{path}"))
            ));
        }
    }
}

/// Reads a file that may be the plan. Refuses a broken file, unless it is a sample.
fn read(source: &Source<'_>, path: &str, draft: &mut Draft) -> Option<ComposeFile> {
    if !source.text(path)?.contains(':') {
        return None;
    }

    let file = ComposeFile::read(vec![path.to_owned()], &draft.name, source);
    match &file {
        _ if has_word(path, UNRELATED) => {}
        Ok(file) => file.warn_of_faults(draft),
        Err(error) => draft.refuse(format!(
            "{error}. Correct the file, or rename it to {path}.off to continue without what it declares"
        )),
    }
    file.ok()
}

/// The entry point and the command of the type `name`, each after the name of its parameter.
fn commands(service: &Service, name: &str, values: &Values, draft: &mut Draft) -> Vec<(&'static str, String)> {
    let mut commands = Vec::new();
    for (key, parameter) in [("entrypoint", "entrypoint"), ("command", "launch_command")] {
        let template = service.find(&[key]).map(|(_, node)| command(node)).unwrap_or_default();
        if template.split(['&', ';', '|']).any(has_password) {
            draft.refuse(format!(
                "{}: the {key} of `{name}` contains a password: \
                 replace it with a variable that has no default, and set that with `pm env set`",
                service.cause
            ));
        } else if !template.trim().is_empty() {
            let mut text = fill(template.trim(), values);
            // The instance's shell has the secrets and the settings.
            if text.contains(UNKNOWN) {
                text = format!("sh -c {}", quoted(&template.replace("$$", "$")));
            }
            commands.push((parameter, text));
        }
    }
    commands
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

/// The paths that a service is built from, relative to the project.
struct BuildPaths {
    context: String,
    dockerfile: String,
}

fn built_paths(file: &ComposeFile, service: &Service) -> Option<BuildPaths> {
    let (layer, template) = service.build_context()?;
    let context = relative(&format!("{}/{}", layer.directory, file.scope.fill(template).text))?;
    let dockerfile = service.text(&["build", "dockerfile"], &file.scope).unwrap_or_else(|| FILE.to_owned());
    let dockerfile = relative(&format!("{context}/{dockerfile}"))?;
    Some(BuildPaths { context, dockerfile })
}

/// The possible names of the published image: those of the application, its package, its repository and its `WORKDIR`.
fn project_names(name: &str, source: &Source<'_>) -> Vec<String> {
    let texts = MARKER_FILES.map(|file| source.text(file).unwrap_or_default());
    let text = texts.join("\n") + &dockerfile::built_text(source);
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

/// The volumes that the plan for the project's image takes from a compose file; none without a Dockerfile. `name` is
/// the name of the application.
pub(crate) fn data_volumes(name: &str, source: &Source<'_>) -> Vec<data_directories::DataVolume> {
    if !source.has_anywhere(&built_file(source)) {
        return Vec::new();
    }
    if let Some(services) = OwnServices::find(source, &mut Draft::new(name)) {
        return services.data_volumes(source);
    }

    let Some(Ok(file)) = ComposeFile::read_usual(name, source) else {
        return Vec::new();
    };
    data_directories::own_service(&file, name)
        .map(|service| data_directories::volumes_of(source, &file, service))
        .unwrap_or_default()
}

/// True for a mount of the project's source.
fn is_source_mount(mount: &MountEntry<'_>) -> bool {
    if mount.source.is_empty() {
        return false;
    }
    mount.layer.path(&mount.source).is_some_and(|path| path == "." || path == "src")
}

/// True if a service mounts the source, or has a stage, a server or an environment for development.
fn is_for_development(file: &ComposeFile, service: &Service) -> bool {
    let text = |path: &[&str]| service.text(path, &file.scope).unwrap_or_default();
    // A server that runs from its checkout mounts it read-only, and starts again after a reboot.
    let restarts = has_word(&text(&["restart"]), "always unless");
    let mounts_source =
        file.mounts(service).iter().any(|mount| !(restarts && mount.is_read_only) && is_source_mount(mount));

    let mut modes = filled(service, &["environment"], &Values::new());
    modes.retain(|name, value| name.ends_with("_ENV") && has_word(value, DEVELOPMENT));
    let own_command = service.find(&["command"]).map(|(_, node)| command(node));

    mounts_source
        || !modes.is_empty()
        || has_word(&text(&["build", "target"]), DEVELOPMENT)
        || is_development_server(&own_command.unwrap_or_default())
}
