//! A draft of a manifest, in which each part knows the file that it comes from.

pub(crate) mod apt;
pub(crate) mod cron;
pub(crate) mod database;
pub(crate) mod member;
pub(crate) mod needs;
pub(crate) mod pinned;
pub(crate) mod programs;
pub(crate) mod settings;

use std::collections::{BTreeMap, BTreeSet};

use common::application::keep::KeptPath;
use common::credentials::default_variables;
use common::manifest::{runtime, variable_name};
use common::pattern::pattern;
use common::secret::SecretFormat;
use common::version_checks::INSTANCE_TYPES_MAX;
use serde_json::Value;

use crate::source::DetectionError;
use crate::source::existing::ExistingApplication;
use cron::Cron;
use database::Database;
use needs::Needs;
use settings::ComposeSettings;

/// The most notices of a plan. The largest real projects have a few dozen, but a broken file can cause one for each
/// line.
const NOTICES_MAX: usize = 200;

/// The draft.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    pub(crate) name: String,
    /// The directory of the package, if programs expect a certain one.
    pub(crate) home: Option<String>,
    /// The paths that persist, each with the file that it comes from.
    pub(crate) keep: Vec<(KeptPath, String)>,
    /// The language for building, and for running unless a process has its own.
    pub(crate) language: Option<Language>,
    /// The tools that come from toolchains, by their names.
    pub(crate) tools: BTreeMap<&'static str, DraftTool>,
    /// The program that runs the scripts of `package.json`.
    pub(crate) package_manager: &'static str,
    /// The build commands.
    pub(crate) prepare: Vec<Command>,
    /// The build commands of another platform's file, until the language has given them their place.
    pub(crate) declared_build: Vec<Command>,
    /// The other platform's file.
    pub(crate) platform_file: Option<&'static str>,
    /// The variables to which the other platform's file has given a value for all processes.
    pub(crate) platform_variables: BTreeSet<String>,
    /// The files of other platforms that count, and the places of the restrictions of access that are carried over.
    pub(crate) used_declarations: BTreeSet<String>,
    /// The key that restricts access to each declared type. Types that are not declared get the key of `web`.
    pub(crate) restrictions: BTreeMap<String, Option<(&'static str, Value)>>,
    /// The key `stop` of all types.
    pub(crate) stop: Option<Value>,
    /// The absolute paths of the disks that the files of other platforms declare.
    pub(crate) disks: Vec<String>,
    /// The volumes of a compose file that are outside of the project and have no variable, each with its place.
    pub(crate) outside_volumes: Vec<(String, String)>,
    /// The directory of a workspace's member, with a slash at its end; empty for a whole project.
    pub(crate) prefix: String,
    /// True if the needs were worked out for each member of a workspace.
    pub(crate) has_members: bool,
    /// True for the draft of one member of a workspace, which has only one process.
    pub(crate) is_member: bool,
    /// The queues and schedulers of members, until all members are known.
    pub(crate) member_queues: Vec<member::MemberQueue>,
    /// The libraries for background work that the plan names.
    pub(crate) named_queues: BTreeSet<&'static str>,
    /// True for a member without its own example of variables. It sees that of its workspace.
    pub(crate) inherits_example: bool,
    /// True if a file has declared only workers, although the project has a web server.
    pub(crate) lacks_web: bool,
    /// Commands that run once before a version becomes current.
    pub(crate) release_commands: Vec<Command>,
    /// The processes.
    pub(crate) processes: Vec<Process>,
    /// The types of the running manifest that only pins keep.
    pub(crate) pinned_types: Vec<Value>,
    /// The databases.
    pub(crate) databases: Vec<Database>,
    /// The Debian packages, each with the file that it comes from.
    pub(crate) apt: BTreeMap<String, String>,
    /// The type whose program runs once before a version becomes current.
    pub(crate) release_type: Option<String>,
    /// The settings that a compose file needs.
    pub(crate) settings: ComposeSettings,
    /// The secrets that the cluster generates.
    pub(crate) secrets: BTreeMap<String, SecretFormat>,
    /// The variables that must be generated or asked for.
    pub(crate) needs: Needs,
    /// Conclusions that no other field shows.
    pub(crate) conclusions: Vec<Conclusion>,
    /// True if all services of a compose file run as the application.
    pub(crate) is_whole_compose: bool,
    /// True if the code of its image has a sample key, which no variable replaces.
    pub(crate) has_sample_key: bool,
    /// True if the cluster should observe the application's start.
    pub(crate) is_observed: bool,
    /// True if a `Dockerfile` was carried over completely.
    pub(crate) is_translated: bool,
    /// The variables for which the project's compose service has no usable value; none if no service declares them all.
    pub(crate) variables_without_value: Option<Vec<String>>,
    /// Variables for all processes.
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) pending_workers: Option<PendingWorkers>,
    /// Why the project cannot be deployed as it is.
    pub(crate) refusal: Option<String>,
    /// Notices about something that the application probably cannot run without.
    pub(crate) warnings: Vec<String>,
    pub(crate) notices: Vec<String>,
}

/// A line of the plan.
#[derive(Debug)]
pub(crate) struct Conclusion {
    /// The file that it comes from.
    pub(crate) place: String,
    pub(crate) text: String,
}

/// Workers that must not run unless a process for requests is found too.
#[derive(Debug)]
pub(crate) struct PendingWorkers {
    pub(crate) workers: Vec<Process>,
    /// Why the process for requests is missing.
    pub(crate) reason: String,
}

/// A runtime and its version.
#[derive(Clone, Debug)]
pub(crate) struct Language {
    pub(crate) plugin: &'static str,
    pub(crate) version: String,
    /// The file that it comes from.
    pub(crate) reason: String,
}

/// A tool that comes from a toolchain.
#[derive(Clone, Debug)]
pub(crate) struct DraftTool {
    /// A version or a range.
    pub(crate) wanted: String,
    /// The file that it comes from.
    pub(crate) reason: String,
    /// The tool's line in the plan.
    pub(crate) summary: String,
}

/// A command for a shell.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    pub(crate) text: String,
    /// The file that it comes from.
    pub(crate) reason: String,
    /// The text that the plan shows instead of a script of ours. If it is empty, the plan has no line.
    pub(crate) summary: Option<&'static str>,
    /// The member of a workspace in whose directory it runs.
    pub(crate) directory: Option<String>,
}

/// An instance type.
#[derive(Clone, Debug)]
pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) program: Program,
    /// The file that it comes from.
    pub(crate) reason: String,
    /// The number of instances; none if only `pm scale` sets it.
    pub(crate) quantity: Option<u32>,
    /// True for processes that get no requests.
    pub(crate) is_worker: bool,
    /// The language, if it is not the project's.
    pub(crate) language: Option<Language>,
    /// Commands that run before each start.
    pub(crate) startup: Vec<Command>,
    /// Variables for this process.
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) crons: Vec<Cron>,
    /// The queues that a worker takes, as the plan describes them.
    pub(crate) queues: Option<String>,
    pub(crate) stop: Option<StopSettings>,
    /// Other keys of the type.
    pub(crate) keys: Keys,
}

/// How a process is stopped.
#[derive(Clone, Debug)]
pub(crate) struct StopSettings {
    pub(crate) signal: String,
    /// The time from the signal until the process is killed.
    pub(crate) grace_seconds: u32,
}

/// Keys of a manifest with their values.
pub(crate) type Keys = BTreeMap<&'static str, Value>;

/// The program of a process.
#[derive(Clone, Debug)]
pub(crate) enum Program {
    /// A command for a shell.
    Shell(String),
    /// No program: the files in this directory are served.
    Files(String),
    /// No program: PHP serves the pages in this directory.
    Pages(String),
    /// An image, with the parameters of its runtime.
    Image(Keys),
}

/// The placeholder for the application's name in notices.
pub(crate) const APP_PLACEHOLDER: &str = "APP";

/// The command for a server that is only known after the build, which writes this script.
pub(crate) const BUILT_SERVER: &str = "sh .server/start";

/// The command that imports an application as Gunicorn would, and exits. Gunicorn's own `--check-config` ignores
/// `--pythonpath`, and waits for the threads that the import has started.
///
/// `python -c` searches the working directory first, where a file `gunicorn.py` would hide the package. Gunicorn adds
/// that directory itself.
pub(crate) const IMPORT_CHECK: &str = "python -c \"import sys; sys.path = list(filter(None, sys.path)); \
    import os, gunicorn.arbiter, gunicorn.app.wsgiapp; \
    gunicorn.arbiter.Arbiter.run = lambda _: os._exit(0); gunicorn.app.wsgiapp.run()\" --preload";

/// The ending of a guess in the plan.
pub(crate) const GUESS_SUFFIX: &str = " (a guess)";

/// The instance type that gets the requests.
pub(crate) const WEB: &str = "web";
/// The directory of the package that stands in for a disk outside of the package.
pub(crate) const DISK_DIRECTORY: &str = "disk";

impl Process {
    /// A type with defaults for everything else.
    pub(crate) fn new(name: &str, program: Program, reason: &str) -> Self {
        Self {
            name: label(name),
            program,
            reason: reason.to_owned(),
            quantity: None,
            is_worker: false,
            language: None,
            startup: Vec::new(),
            env: BTreeMap::new(),
            crons: Vec::new(),
            queues: None,
            stop: None,
            keys: Keys::new(),
        }
    }

    /// Adds a command that runs before each start.
    pub(crate) fn startup(&mut self, text: impl Into<String>, reason: &str) {
        self.startup.push(Command::new(text, reason));
    }
}

impl Command {
    /// A script of ours, which the plan shows as `summary`.
    pub(crate) fn script(text: String, reason: &str, summary: &'static str) -> Self {
        Self { summary: Some(summary), ..Self::new(text, reason) }
    }

    pub(crate) fn new(text: impl Into<String>, reason: &str) -> Self {
        Self { summary: None, directory: None, text: text.into(), reason: reason.to_owned() }
    }
}

impl Language {
    pub(crate) fn new(plugin: &'static str, version: impl Into<String>, reason: &str) -> Self {
        Self { plugin, version: version.into(), reason: reason.to_owned() }
    }

    /// The newest version that a node has.
    pub(crate) fn latest(plugin: &'static str, reason: &str) -> Self {
        Self::new(plugin, runtime::LATEST, reason)
    }
}

impl Draft {
    pub(crate) fn new(name: &str) -> Self {
        Self { name: sanitize_name(name), package_manager: "npm", ..Self::default() }
    }

    /// Adds a notice about something that is not carried over, or must still be done. `APP` is replaced with the
    /// application's name.
    pub(crate) fn notice(&mut self, text: impl Into<String>) {
        let text = text.into();
        if self.notices.len() > NOTICES_MAX || self.notices.contains(&text) {
            return;
        }
        if self.notices.len() == NOTICES_MAX {
            self.notices.push(format!("only the first {NOTICES_MAX} notices are shown"));
        } else {
            self.notices.push(text);
        }
    }

    /// Adds a process that a file declares. Past the limit, it refuses the project, and ignores further processes.
    pub(crate) fn add_process(&mut self, process: Process) {
        if self.has_too_many_processes() {
            return;
        }
        if self.processes.len() == INSTANCE_TYPES_MAX {
            self.refuse(format!(
                "{}: an application can have at most {INSTANCE_TYPES_MAX} kinds of processes",
                process.reason
            ));
        }
        self.processes.push(process);
    }

    /// True if a reader can stop, because the project is refused for the number of its processes.
    pub(crate) fn has_too_many_processes(&self) -> bool {
        self.processes.len() > INSTANCE_TYPES_MAX
    }

    /// Adds a notice about something that the application probably cannot run without. Warnings are printed first.
    pub(crate) fn warn(&mut self, text: String) {
        if !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }

    /// Warns that a file cannot be read. That is also the error if no other file says what to run.
    pub(crate) fn leave_out(&mut self, reason: String) {
        self.warn(format!("{reason}, so the file is left out"));
        self.pending_workers.get_or_insert(PendingWorkers { workers: Vec::new(), reason });
    }

    /// Ends the recognition with an error. The first error counts.
    pub(crate) fn refuse(&mut self, reason: String) {
        self.refusal.get_or_insert(reason);
    }

    /// Makes the build stop with advice if the node lacks a program that is not a runtime.
    pub(crate) fn require(&mut self, program: &str, installation: &str, reason: &str) {
        let advice = format!("{program} is not installed on this node: it needs {installation}");
        self.arrange(format!("type -P {program} || {{ echo '{advice}' >&2; exit 1; }}"), reason);
    }

    /// Rewrites a command of ours for the project's package manager. npm refuses to run in projects that name another
    /// manager.
    pub(crate) fn with_package_manager(&self, command: &str) -> String {
        let manager = self.package_manager;
        match command.split_once(' ') {
            _ if manager == "npm" => command.to_owned(),
            Some(("npm", "start")) => format!("{manager} run start"),
            Some(("npm", rest)) if rest.starts_with("run ") => format!("{manager} {rest}"),
            // The programs of packages are in the `PATH`.
            Some(("npx", rest)) if !rest.starts_with('-') => rest.to_owned(),
            Some(_) | None => command.to_owned(),
        }
    }

    /// Adds a build command.
    pub(crate) fn prepare(&mut self, text: impl Into<String>, reason: &str) {
        self.prepare.push(Command::new(text, reason));
    }

    /// Adds the build commands of another platform's file. Returns false if there are none.
    pub(crate) fn build_as_declared(&mut self) -> bool {
        let has_commands = !self.declared_build.is_empty();
        for mut command in std::mem::take(&mut self.declared_build) {
            if command.reason == "package.json" {
                command.text = self.with_package_manager(&command.text);
            }
            self.prepare.push(command);
        }
        has_commands
    }

    /// Adds a build command of ours, which the plan shows as `summary`.
    pub(crate) fn script(&mut self, text: impl Into<String>, reason: &str, summary: &'static str) {
        self.prepare.push(Command::script(text.into(), reason, summary));
    }

    /// Adds a build command of ours that a person need not check, such as a command that moves files. The plan leaves
    /// it out.
    pub(crate) fn arrange(&mut self, text: impl Into<String>, reason: &str) {
        self.script(text, reason, "");
    }

    /// Like `arrange`, but puts the command before all others, unless the build already has it.
    pub(crate) fn prepare_first(&mut self, text: String, reason: &str) {
        if self.prepare.iter().all(|command| command.text != text) {
            self.prepare.insert(0, Command::script(text, reason, ""));
        }
    }

    /// Adds a line to the plan.
    pub(crate) fn explain(&mut self, place: &str, conclusion: String) {
        if self.conclusions.iter().all(|existing| existing.text != conclusion) {
            self.conclusions.push(Conclusion { place: place.to_owned(), text: conclusion });
        }
    }

    /// Adds a line to the plan that only patterns in the code support.
    pub(crate) fn guess(&mut self, place: &str, conclusion: &str) {
        self.explain(place, format!("{conclusion}{GUESS_SUFFIX}"));
    }

    /// Changes the lines of the plan with a variable's guessed value.
    pub(crate) fn correct(&mut self, name: &str, value: &str) {
        let start = format!("{name} is `");
        for conclusion in &mut self.conclusions {
            if conclusion.text.starts_with(&start) {
                conclusion.text = format!("{start}{value}`{GUESS_SUFFIX}");
            }
        }
    }

    /// Removes the value that other files gave a variable.
    pub(crate) fn unset(&mut self, name: &str) {
        let processes = self.processes.iter_mut().map(|process| &mut process.env);
        for env in processes.chain([&mut self.env]) {
            env.remove(name);
        }
        let advice = format!("`pm env set {APP_PLACEHOLDER} {name}`");
        self.warnings.retain(|warning| !warning.contains(&advice));
    }

    /// Sets a variable, replacing its value from other files.
    pub(crate) fn replace(&mut self, name: &str, value: impl Into<String>) {
        self.unset(name);
        self.set(name, value);
    }

    /// True if a file has given a variable a value.
    pub(crate) fn has_variable(&self, name: &str) -> bool {
        let processes = self.processes.iter().map(|process| &process.env);
        let databases = self.databases.iter().map(|database| &database.env);
        processes.chain(databases).chain([&self.env]).any(|env| env.contains_key(name))
    }

    /// True if the project runs as an image.
    pub(crate) fn is_image(&self) -> bool {
        self.processes.iter().any(|process| matches!(process.program, Program::Image(_)))
    }

    /// Keeps a path, unless it is outside of the application's directory.
    pub(crate) fn keep(&mut self, path: &str, reason: &str) {
        let Ok(path) = KeptPath::try_from(path.to_owned()) else { return };
        if path.is_database() {
            self.needs.uploads.retain(|uploads| !uploads.covers(&path));
        }
        if self.keep.iter().all(|(kept_path, _)| !kept_path.covers(&path)) {
            self.keep.push((path, reason.to_owned()));
        }
    }

    /// Keeps a directory that the project declares as its uploads.
    pub(crate) fn keep_uploads(&mut self, path: &str, reason: &str) {
        if let Ok(uploads) = KeptPath::try_from(path.to_owned())
            && self.keep.iter().all(|(kept, _)| !kept.is_database() || !uploads.covers(kept))
        {
            self.needs.uploads.push(uploads);
        }
        self.keep(path, reason);
    }

    /// Gives an image a volume that none of its files declares.
    pub(crate) fn guess_volume(&mut self, path: &str, place: &str) {
        self.guess(place, &format!("the application stores data in `{path}`"));
        self.needs.guessed_paths.insert(path.to_owned());
        self.disks.push(path.to_owned());
    }

    /// Leaves out the guessed paths that the application has turned out not to use, and records the others.
    pub(crate) fn check_guessed_paths(&mut self, existing: &ExistingApplication) {
        self.keep.retain(|(path, place)| !is_guess(place) || !existing.has_replaced(path.path()));
        let guessed = self.keep.iter().filter(|(_, place)| is_guess(place));
        self.needs.guessed_paths.extend(guessed.map(|(path, _)| path.path().display().to_string()));
    }

    /// Sets a variable for all processes.
    pub(crate) fn set(&mut self, name: &str, value: impl Into<String>) {
        self.env.insert(name.to_owned(), value.into());
    }

    /// Adds the type that gets the requests, unless that type already exists.
    pub(crate) fn serve(&mut self, program: Program, reason: &str) {
        if self.processes.iter().all(|process| process.name != WEB) {
            // Release commands and crons belong to the first type.
            let position = if self.lacks_web { 0 } else { self.processes.len() };
            self.processes.insert(position, Process::new(WEB, program, reason));
        }
    }

    /// Gives the first process a cron. Returns none if there is no process, or if the schedule is invalid.
    pub(crate) fn add_cron(&mut self, cron: Cron) -> Option<()> {
        common::cron::Schedule::parse(&cron.runspec).ok()?;
        self.processes.first_mut()?.crons.push(cron);
        Some(())
    }

    /// True if no file has named a process so far.
    pub(crate) fn has_no_processes(&self) -> bool {
        self.processes.is_empty()
    }

    /// True if the project's language must find the program that gets the requests.
    pub(crate) fn needs_server(&self) -> bool {
        self.has_no_processes() || (self.lacks_web && self.processes.iter().all(|process| process.is_worker))
    }

    /// Removes the questions for declared variables that have got a value since.
    fn remove_provided(&mut self) {
        let is_of_database = |name: &str| {
            self.databases.iter().any(|database| {
                database.env.contains_key(name) || default_variables(database.plugin).any(|default| default == name)
            })
        };
        let Needs { required, generated, .. } = &mut self.needs;
        required
            .retain(|name, _| !(is_of_database(name) || generated.contains_key(name) || self.env.contains_key(name)));
    }

    /// Adds the keys that another platform's file has declared before the processes were known.
    fn add_declared_keys(&mut self) {
        for process in &mut self.processes {
            if let Some(stop) = &self.stop {
                process.keys.insert("stop", stop.clone());
            }
            let restriction = self.restrictions.get(&process.name).or_else(|| self.restrictions.get(WEB));
            if !process.is_worker
                && let Some(Some((key, value))) = restriction
            {
                process.keys.insert(*key, value.clone());
            }
        }
    }

    /// Adds the command that starts the workers without instances, unless a user has scaled them already.
    fn advise_on_scaling(&mut self, existing: &ExistingApplication) {
        let is_scaled = |name: &str| existing.types.get(name).is_some_and(|current| current.has_instances);
        let scale_arguments: Vec<String> = self
            .processes
            .iter()
            .filter(|process| process.is_worker && process.quantity == Some(0))
            .filter(|process| self.release_type.as_ref() != Some(&process.name) && !is_scaled(&process.name))
            .map(|process| format!("{}=1", process.name))
            .collect();

        if !scale_arguments.is_empty() {
            self.notice(format!(
                "the other processes do not run until you set their number: `pm scale APP {}`",
                scale_arguments.join(" ")
            ));
        }
    }

    /// Takes the last steps before the manifest is written.
    pub(crate) fn finalize(&mut self, existing: &ExistingApplication) {
        database::finalize(self, existing);
        self.remove_provided();
        self.add_declared_keys();

        let processes = self.processes.iter_mut().map(|process| &mut process.env);
        let mut invalid_names = Vec::new();
        for env in processes.chain([&mut self.env]) {
            // The platform sets PORT and the `PM_` variables itself.
            env.retain(|name, _| name != "PORT" && !name.starts_with("PM_"));
            env.retain(|name, _| {
                let is_valid = variable_name(name).is_ok();
                if !is_valid {
                    invalid_names.push(name.clone());
                }
                is_valid
            });
        }
        for name in invalid_names {
            self.notice(format!("`{name}` is not a valid name for a variable, and is left out"));
        }

        self.advise_on_scaling(existing);
    }
}

/// Refuses types whose names differed only in case or underscores.
pub(crate) fn check_names(draft: &Draft) -> Result<(), DetectionError> {
    for (index, second) in draft.processes.iter().enumerate() {
        if let Some(first) = draft.processes.iter().take(index).find(|earlier| earlier.name == second.name) {
            return Err(DetectionError(format!(
                "{} and {} would both be called `{}`, which becomes part of a hostname: rename one of them",
                first.reason, second.reason, first.name
            )));
        }
    }
    Ok(())
}

/// Converts a name to a valid name for an application.
fn sanitize_name(name: &str) -> String {
    let is_allowed = |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '.');
    let name: String = name.chars().map(|character| if is_allowed(character) { character } else { '-' }).collect();
    match name.trim_matches(['-', '.']) {
        "" => "application".to_owned(),
        name => name.to_owned(),
    }
}

/// Converts a name to a valid name for an instance type, which is part of a hostname.
pub(crate) fn label(name: &str) -> String {
    sanitize_name(&name.to_ascii_lowercase().replace('.', "-"))
}

/// Asks for a random value of this length, unless the application has one.
pub(crate) fn generate_secret(
    existing: &ExistingApplication,
    name: &str,
    length: usize,
    place: &str,
    draft: &mut Draft,
) {
    if !existing.variables.contains_key(name) && variable_name(name).is_ok() {
        draft.explain(place, format!("{name} is a generated secret"));
        draft.unset(name);
        draft.needs.generated.insert(name.to_owned(), length);
    }
}

/// True for a line of code, which only suggests a path, unlike a whole file or another platform's file.
pub(crate) fn is_guess(place: &str) -> bool {
    pattern!(r"\.([cm]?[jt]sx?|py|rb|php):\d+$").is_match(place)
}
