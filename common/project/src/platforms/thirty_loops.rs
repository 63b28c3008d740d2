//! `thirty.ini`: an application of 30loops, with its source in `/app/current`, next to its packages and variables.

use common::launch::quoted;
use common::manifest::runtime;
use common::suggestions::{LINK_MEDIA, MEDIA};
use serde_json::json;

use crate::draft::database::Database;
use crate::draft::programs::with_exec;
use crate::draft::{Command, Draft, Language, Process, Program};
use crate::formats::ini::{self, Entry, IniFile};
use crate::platforms::crontab;
use crate::platforms::dotcloud::move_source;
use crate::source::{DetectionError, Source};

pub(crate) const FILE: &str = "thirty.ini";
/// The files with the variables, in the formats that programs of that time read.
const VARIABLES: &str = "environment_file conf/environment.conf conf/environment.json";
const REQUIREMENTS_FILE: &str = "requirements.txt";

/// The supported keys with their sections. An empty key stands for all keys of its section. Other keys are reported.
const SUPPORTED_KEYS: [(&str, &str); 13] = [
    ("environment", "root"),
    ("environment", "requirements"),
    ("environment", "systempackages"),
    ("environment", "gunicorn"),
    ("environment", "nginx"),
    ("environment", "variant"),
    ("environment", "python_version"),
    ("wsgi", "entrypoint"),
    ("django", "settings"),
    ("app:processes", ""),
    ("processes", ""),
    ("worker:processes", ""),
    ("variables", ""),
];

/// A parsed file.
struct Configuration {
    entries: Vec<Entry>,
    /// The path below the source, as a prefix: empty, or `…/`.
    base: String,
    /// The absolute path of that directory.
    root: String,
}

/// Adds the content of a `thirty.ini`; returns false if there is none.
///
/// # Errors
/// What 30loops itself would have refused.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> Result<bool, DetectionError> {
    let Some(text) = source.text(FILE) else {
        return Ok(false);
    };
    let IniFile { entries, invalid_lines } = ini::read(&text);
    if let Some(line) = invalid_lines.first() {
        return Err(DetectionError(format!("{FILE}:{line}: expected a line such as `root = .` or `[environment]`")));
    }

    let configuration = Configuration::of(entries);
    configuration.warn_unsupported(source, draft);
    move_source(draft, "current", FILE);
    let server = configuration.choose_server(source, draft)?;
    configuration.add_python(source, draft, server.as_ref());
    configuration.set_variables(draft);
    configuration.add_processes(draft, server);
    configuration.add_hooks(source, draft);

    if draft.has_no_processes() {
        return Err(DetectionError(format!(
            "{FILE} names no program, and no other file does: add a line such as `[wsgi] entrypoint = module:callable`"
        )));
    }
    Ok(true)
}

impl Configuration {
    fn of(entries: Vec<Entry>) -> Self {
        let mut configuration = Self { entries, base: String::new(), root: String::new() };
        let root = configuration.get("environment", "root").unwrap_or_default();
        let parts = root.split('/').filter(|part| !["", ".", ".."].contains(part));
        configuration.base = parts.map(|part| format!("{part}/")).collect();
        let root = format!("/app/current/{}", configuration.base);
        configuration.root = root.trim_end_matches('/').to_owned();
        configuration
    }

    /// If a key is repeated, the last value is used.
    fn get(&self, section: &str, name: &str) -> Option<String> {
        self.entries.iter().rfind(|entry| entry.is(section, name)).map(|entry| entry.value.trim().to_owned())
    }

    fn is_off(&self, name: &str) -> bool {
        self.get("environment", name).is_some_and(|value| value.eq_ignore_ascii_case("false"))
    }

    /// Reports what is not carried over.
    fn warn_unsupported(&self, source: &Source<'_>, draft: &mut Draft) {
        for entry in &self.entries {
            let location = format!("{FILE}:{}", entry.line);
            if entry.is("environment", "systempackages") {
                for package in entry.value.split([',', ' ']).filter(|name| !name.is_empty()) {
                    crate::draft::apt::add(package, &location, source, draft);
                }
            } else if entry.is("environment", "python_version") {
                draft.notice(format!(
                    "{location}: the newest Python on the nodes is used instead of {}, so old code may need changes",
                    entry.value
                ));
            } else if entry.is("django", "inject_db") {
                if !entry.value.trim().eq_ignore_ascii_case("false") {
                    add_database(&location, draft);
                }
            } else if !is_supported(entry) {
                draft.notice(format!("{location}: `{}` is not carried over", entry.name));
            }
        }
    }

    /// The web server, which the file does not name.
    fn choose_server(&self, source: &Source<'_>, draft: &mut Draft) -> Result<Option<Program>, DetectionError> {
        let has = |file: &str| source.has(&format!("{}{file}", self.base));
        let wsgi = self.get("wsgi", "entrypoint");
        let settings = self.get("django", "settings");
        if self.is_off("gunicorn") {
            return Ok(None);
        }

        if let Some(entrypoint) = wsgi {
            if settings.is_some() {
                draft.notice(format!("{FILE} has both [wsgi] and [django]: the entry point is used"));
            }
            if !entrypoint.contains(':') {
                return Err(DetectionError(format!(
                    "{FILE}: `{entrypoint}` is not an entry point such as `module:callable`"
                )));
            }
            return Ok(Some(self.gunicorn(&entrypoint)));
        }
        if let Some(settings) = settings {
            draft.set("DJANGO_SETTINGS_MODULE", settings);
            return Ok(Some(self.gunicorn(DJANGO_APPLICATION)));
        }

        let directory = self.root.trim_start_matches("/app/").to_owned();
        Ok(if has("index.php") || self.get("environment", "variant").as_deref() == Some("php") {
            Some(Program::Pages(directory))
        } else if has("index.html") {
            Some(Program::Files(directory))
        } else {
            None
        })
    }

    fn gunicorn(&self, application: &str) -> Program {
        let root = quoted(&self.root);
        let application = quoted(application);
        Program::Shell(format!("cd {root} && exec gunicorn --preload -b 0.0.0.0:$PORT {application}"))
    }

    /// All applications except PHP and static files had a Python environment. Node.js applications do not need it.
    fn add_python(&self, source: &Source<'_>, draft: &mut Draft, server: Option<&Program>) {
        let runs_php = self.entries.iter().any(|entry| entry.value.contains("php-fpm"));
        let has_node = [self.base.as_str(), ""].iter().any(|base| source.has(&format!("{base}package.json")));
        let has_python =
            server.is_some() || source.has(REQUIREMENTS_FILE) || self.get("environment", "requirements").is_some();
        let is_only_node = has_node && !has_python;
        let is_php_or_static = runs_php || matches!(server, Some(Program::Pages(_) | Program::Files(_)));
        if is_php_or_static || is_only_node {
            return;
        }

        draft.language = Some(Language::latest(runtime::PYTHON, FILE));
        draft.arrange("python3 -m venv .venv && ln -s .venv env", FILE);

        let default_file = || source.has(REQUIREMENTS_FILE).then(|| REQUIREMENTS_FILE.to_owned());
        let mut packages = String::new();
        if server.is_some() {
            packages.push_str(" gunicorn");
        }
        if let Some(file) = self.get("environment", "requirements").or_else(default_file) {
            packages += &format!(" -r {}", quoted(&format!("current/{file}")));
        }
        // The environments of that time included setuptools.
        let hooks = ["postinstall", "postinstall_all"].map(|hook| source.text(hook));
        if hooks.iter().flatten().any(|hook| hook.contains("setup.py")) {
            packages.push_str(" 'setuptools<81'");
        }

        if !packages.is_empty() {
            draft.prepare(format!(".venv/bin/pip install{packages}"), FILE);
        }
    }

    fn set_variables(&self, draft: &mut Draft) {
        let built_in = [
            ("PROJECT_ROOT", self.root.as_str()),
            ("DJANGO_ROOT", &self.root),
            ("VIRTUAL_ENV", "/app/env"),
            ("STATIC_ROOT", "/app/static"),
            ("MEDIA_ROOT", "/app/media"),
        ];
        for (name, value) in built_in {
            draft.set(name, value);
        }

        for entry in self.entries.iter().filter(|entry| entry.section == "variables") {
            let value = entry.value.trim_matches('"').replace("$HOME", "/app");
            let value =
                built_in.iter().fold(value, |value, (name, built_in)| value.replace(&format!("${name}"), built_in));
            // Keeps the system's directories in the path.
            let system_path = if entry.name == "PATH" { ":/usr/local/bin:/usr/bin:/bin" } else { "" };
            draft.set(&entry.name, format!("{value}{system_path}"));
        }
    }

    fn add_processes(&self, draft: &mut Draft, server: Option<Program>) {
        let sections = ["app:processes", "processes", "worker:processes"];
        let entries: Vec<&Entry> =
            self.entries.iter().filter(|entry| sections.contains(&entry.section.as_str())).collect();
        let is_worker = |entry: &Entry| entry.section.starts_with("worker");
        let declares_server = |entry: &&&Entry| {
            let command = &entry.value;
            !is_worker(entry)
                && (command.starts_with("gunicorn") || command.contains("php-fpm") || command.contains("PORT"))
        };

        // A process that declares itself the server replaces the default server. If there is neither, the first process
        // that is not a worker gets the requests.
        let mut server_entry = entries.iter().find(declares_server).copied();
        if server_entry.is_none() {
            match server {
                Some(server) => draft.serve(server, FILE),
                None => server_entry = entries.iter().find(|entry| !is_worker(entry)).copied(),
            }
        }

        for entry in entries {
            let reason = format!("{FILE}:{}", entry.line);
            let program = self.program(entry, draft);
            if server_entry.is_some_and(|server_entry| server_entry == entry) {
                draft.serve(program, &reason);
                continue;
            }

            let mut process = Process::new(&entry.name, program, &reason);
            process.is_worker = true;
            // The number of workers was set by command.
            process.quantity = Some(u32::from(!is_worker(entry)));
            let label = if is_worker(entry) { "worker" } else { "app" };
            process.env.insert("LABEL".to_owned(), label.to_owned());
            draft.add_process(process);
        }
    }

    fn program(&self, entry: &Entry, draft: &mut Draft) -> Program {
        let mut words = entry.value.split_whitespace();
        match words.next().unwrap_or_default() {
            // This program no longer exists. The web server that replaces it takes its settings.
            "gunicorn_django" => {
                if let Some(settings) = words.next() {
                    draft.set("DJANGO_SETTINGS_MODULE", settings);
                }
                self.gunicorn(DJANGO_APPLICATION)
            }
            first if first.ends_with("php-fpm") => Program::Pages(self.root.trim_start_matches("/app/").to_owned()),
            _ => Program::Shell(format!("cd {} && {}", quoted(&self.root), with_exec(&entry.value))),
        }
    }

    /// `postinstall` ran for the first new instance, and `postinstall_all` for every instance.
    fn add_hooks(&self, source: &Source<'_>, draft: &mut Draft) {
        let run = |hook: &str| Command::new(format!("[ ! -x current/{hook} ] || (cd current && ./{hook})"), hook);
        let first_instance_hook = "postinstall";
        let every_instance_hook = "postinstall_all";
        if source.has(first_instance_hook) {
            draft.release_commands = vec![Command::new(VARIABLES, FILE), run(first_instance_hook)];
        }

        // PHP and static sites had the whole root served instead.
        let has_python = draft.language.is_some();
        let serves_files = has_python && !self.is_off("nginx");
        let mut processes = std::mem::take(&mut draft.processes);
        for (index, process) in processes.iter_mut().enumerate() {
            process.startup("mkdir -p static data", FILE);
            process.startup(LINK_MEDIA, FILE);
            process.keys.insert("directory", self.root.trim_start_matches("/app/").into());
            if serves_files && !process.is_worker {
                process.keys.insert("static", json!({"/static": "static", "/media": MEDIA}));
            }
            process.startup(VARIABLES, FILE);
            if index == 0 {
                for hook in [first_instance_hook, every_instance_hook] {
                    crontab::add(source, draft, process, hook, "");
                }
            }
            if source.has(every_instance_hook) {
                process.startup.push(run(every_instance_hook));
            }
        }
        draft.processes = processes;

        if draft.env.contains_key("DJANGO_SETTINGS_MODULE") || (serves_files && has_uploads(source)) {
            draft.keep(MEDIA, FILE);
        }
    }
}

/// True if `SUPPORTED_KEYS` includes the key of this entry.
fn is_supported(entry: &Entry) -> bool {
    SUPPORTED_KEYS
        .iter()
        .any(|(section, name)| entry.section == *section && (name.is_empty() || entry.is(section, name)))
}

/// True if the directory of uploads is kept already, or if a new application's code mentions it. Keeping the
/// directory for all applications would tie each of them to one machine.
fn has_uploads(source: &Source<'_>) -> bool {
    if let Some(kept_paths) = &source.existing.kept {
        return kept_paths.iter().any(|path| path.path().as_os_str() == MEDIA);
    }

    let code = |path: &String| path.strip_suffix(".py").and_then(|_| source.text(path));
    let mut texts = source.paths.iter().filter_map(code);
    texts.any(|text| text.contains("MEDIA_ROOT") || text.contains("/media"))
}

/// Adds a PostgreSQL with the variables of 30loops.
fn add_database(location: &str, draft: &mut Draft) {
    let mut database = Database::new("db", common::manifest::service::POSTGRES, location);
    database.set_parts("DB_", &["NAME", "USER", "PASSWORD"]);
    database.set_parts("DATABASE_", &["NAME", "USER", "USERNAME", "PASSWORD"]);
    database.set("POSTGRES_URL", "{url}");
    draft.databases.push(database);
    draft.warn(format!("{location}: no database is written into the settings: read DATABASE_URL there"));
}

/// Finds the application of any Django project by its settings.
const DJANGO_APPLICATION: &str = "django.core.wsgi:get_wsgi_application()";
