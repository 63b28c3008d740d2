//! Django's settings: finds the settings for production, and wraps them in a module that fits them to the cluster.
//!
//! Most projects have their hosts, paths and database in code, where no variable can change them. The build writes the
//! wrapper (`django.py`) into the package, so the project's own files stay as they are.

mod uploads;

use common::launch::quoted;
use common::pattern::{capture, pattern};
use regex::Regex;
use serde_json::{Map, Value};

use super::Survey;
use super::variables::is_remote;
use crate::draft::{Command, Draft, generate_secret};
use crate::evidence::code::{Code, File, Match, PathError, expression};
use crate::evidence::dockerfile;
use crate::evidence::frameworks::SECRET_LENGTH;
use crate::languages::python::server::managed_wsgi;
use crate::source::pins::Subject;

const SETTINGS_VARIABLE: &str = "DJANGO_SETTINGS_MODULE";
const WRAPPER_SOURCE: &str = include_str!("django.py");
/// The end of the wrapper, for settings that leave the key to a file that is not in the repository.
const MISSING_KEY: &str = "SECRET_KEY = setting(\"SECRET_KEY\") or os.getenv(\"SECRET_KEY\", \"\")\n";
/// Another end of the wrapper, for code that joins these settings with `/`.
const PATH_OBJECTS: &str = r#"import pathlib
for name in ("STATIC_ROOT", "MEDIA_ROOT"):
    if isinstance(getattr(own, name, None), pathlib.PurePath):
        globals()[name] = pathlib.Path(setting(name))
"#;
/// Another end of the wrapper, for a `STATIC_URL` that only the running settings know.
const COMPUTED_URL: &str = include_str!("django_static.py");
/// Another end of the wrapper, for settings that look for Vite's manifest in their own `STATIC_ROOT`.
const VITE_MANIFEST: &str = include_str!("django_vite.py");
/// The wrapper's name is the name of the settings with this ending. It is in the same package, so that imports happen
/// in the same order.
const WRAPPER_SUFFIX: &str = "_paasmaker";
/// The directory in which the wrapper collects static files. `staticfiles` may be one of the project's sources.
const STATIC_ROOT: &str = "collected-static";

/// The settings of a project.
pub(super) struct Settings {
    /// The path of `manage.py`.
    manage: String,
    /// The module of the settings, such as `shop.settings.production`.
    module: String,
    /// The module's file, followed by the files that it imports everything from.
    files: Code,
    /// None if the settings name no database server.
    pub(super) engine: Option<DatabaseEngine>,
    /// True if the settings name a database server that exists elsewhere.
    pub(super) has_remote_host: bool,
    /// True if the wrapper can be used.
    pub(super) is_adaptable: bool,
}

/// The kind of database server that the settings name.
pub(super) struct DatabaseEngine {
    /// The name of Django's backend, or the scheme of a URL.
    pub(super) name: String,
    /// The file and the line.
    pub(super) place: String,
}

/// True for a file with settings that production does not use. `chosen` has the settings that it uses.
fn is_for_other_environment(file: &File, chosen: &Code, code: &Code) -> bool {
    if pattern!(r"(^|/)(\w+_settings|settings_\w+)\.py$").is_match(&file.path) {
        return true;
    }

    // Any part of an application can have a package with this name, such as the code that reads its configuration.
    if let Some(package) = capture(pattern!(r"^((?:.*?/)?settings/)"), &file.path) {
        let usual_settings = pattern!(r"(?m)^(from \S+ import \*|(INSTALLED_APPS|DATABASES|DEBUG|SECRET_KEY)\b)");
        let has_chosen = chosen.0.iter().any(|loaded| loaded.path.starts_with(package));
        return chosen.0.is_empty() || has_chosen || usual_settings.is_match(&file.text);
    }

    let is_site = file.path.ends_with("/settings.py") && file.text.contains("\nINSTALLED_APPS =");
    is_site && !chosen.0.is_empty() && !is_for_celery(file, code)
}

/// True for settings that extend other settings, and that a module with a Celery application names.
fn is_for_celery(file: &File, code: &Code) -> bool {
    let module = file.path.trim_end_matches(".py").replace('/', ".");
    file.text.contains(" import *")
        && code.0.iter().any(|other| other.text.contains("Celery(") && other.text.contains(&module))
}

impl Settings {
    /// Finds the settings, and removes the settings for other environments from the project's code.
    pub(super) fn find(survey: &mut Survey<'_>, draft: &Draft) -> Option<Self> {
        let manage = survey.uses("Django")?.file.clone();
        let top = manage.strip_suffix("manage.py")?;
        let chosen = survey.existing.variables.get(SETTINGS_VARIABLE);
        let named = chosen.or_else(|| draft.env.get(SETTINGS_VARIABLE)).cloned();
        let of_image = if draft.is_image() { dockerfile::variable(survey.source, SETTINGS_VARIABLE) } else { None };
        let module = match named.filter(|module| chosen.is_some() || module.contains("prod")).or(of_image) {
            Some(module) => module,
            None => default_module(survey, top, draft)?,
        };

        let files = load(survey, top, &module);
        let unused_files = survey.code.0.iter().filter(|file| is_for_other_environment(file, &files, &survey.code));
        let removed_paths = Vec::from_iter(unused_files.chain(&files.0).map(|file| file.path.clone()));
        survey.code.0.retain(|file| !removed_paths.contains(&file.path));
        survey.code.0.splice(0..0, load(survey, top, &module).0);

        let engine = files.find(pattern!(r"\.backends\.(postg\w+|mysql)|['\x22](postgres\w*|mysql)://"));
        let has_remote_host = files
            .matches(pattern!(r#"['"]HOST['"] *: *['"]([^'"]*)"#))
            .any(|host| is_remote(host.group(1)) && host.is_unconditional());
        // django-configurations has classes in its module.
        let is_adaptable = chosen.is_none()
            && !draft.is_image()
            && !survey.packages.has("django-configurations")
            && !files.0.is_empty();
        Some(Self {
            engine: engine.map(|backend| DatabaseEngine {
                name: [backend.group(1), backend.group(2)].concat(),
                place: backend.place(),
            }),
            has_remote_host,
            manage,
            module,
            files,
            is_adaptable,
        })
    }

    /// The value of a setting, in the most specific file that has one.
    pub(super) fn value(&self, name: &str) -> Option<(Match<'_>, &str)> {
        let assignment = self
            .files
            .0
            .iter()
            .find_map(|file| file.matches(assignments()).filter(|assignment| assignment.group(1) == name).last())?;
        let value = expression(assignment.after(), &['\n']);
        Some((assignment, value))
    }

    /// The path of the URL in a setting, if the URL is on this site.
    fn prefix(&self, name: &str) -> Option<String> {
        let (assignment, value) = self.value(name)?;
        if let Some(path) = local_path(value) {
            return Some(path);
        }
        if assignment.is_unconditional() {
            return None;
        }

        // An option such as S3 replaces the URL that applies by default.
        let is_default = |other: &Match<'_>| other.group(1) == name && other.is_unconditional();
        let default = assignment.file.matches(assignments()).filter(is_default).last()?;
        local_path(expression(default.after(), &['\n']))
    }

    fn has_static_files(&self) -> bool {
        self.files.0.iter().any(|file| file.text.contains("contrib.staticfiles"))
    }

    fn has_own_file_server(&self) -> bool {
        let servers = pattern!(r"WhiteNoiseMiddleware|django_(on_)?heroku\.settings");
        self.files.matches(servers).any(|server| server.is_unconditional())
    }

    /// The place of a `STATIC_URL` that is an expression, if the project leaves its static files to the platform.
    fn computed_static_url(&self) -> Option<String> {
        let (assignment, value) = self.value("STATIC_URL")?;
        let without_comment = value.split('#').next()?.trim();
        let is_fixed = match Vec::from_iter(without_comment.split(['"', '\''])).as_slice() {
            ["", _, ""] => true,
            // A variable with a default, such as `env("STATIC_URL", "/static/")`.
            [call, name, _, _, ")"] => name.ends_with("STATIC_URL") && !call.contains('+'),
            _ => false,
        };
        (!is_fixed && self.has_static_files() && !self.has_own_file_server()).then(|| assignment.place())
    }

    /// Adds the wrapper, and serves the files that Django itself serves only for development.
    pub(super) fn adapt(&self, survey: &Survey<'_>, draft: &mut Draft) {
        let debug = self
            .value("DEBUG")
            .filter(|(_, value)| value.starts_with("True"))
            .map(|(assignment, _)| assignment.place());
        let mut media = self.keep_uploads(survey, draft);
        // The files that the application has stored must stay where it looks for them.
        if let Some(pin) = survey.existing.record.pin_of(&Subject::Uploads) {
            media = pin.running.as_ref().and_then(|directory| directory.as_str()).map(str::to_owned);
        }
        let adaptable_file = if self.is_adaptable { self.files.0.first() } else { None };
        let Some(file) = adaptable_file else {
            if let Some(place) = debug {
                draft.warn(format!(
                    "{place} turns on debug mode, which shows code and settings to every visitor: \
                     set `DEBUG = False` there"
                ));
            }
            return;
        };

        if let Some(place) = debug {
            draft.notice(format!(
                "{place} turns on debug mode, which would show code and settings to every visitor, so it is \
                 turned off here"
            ));
        }

        self.serve_files(survey, file, media.as_deref(), draft);

        let path = format!("{}{WRAPPER_SUFFIX}.py", file.path.trim_end_matches(".py").trim_end_matches("/__init__"));
        let mut text = WRAPPER_SOURCE
            .replace("~/", &format!("~/{}", draft.prefix))
            .replace("{static}", STATIC_ROOT)
            .replace("{media}", &media.unwrap_or_default());
        text.extend([MISSING_KEY, PATH_OBJECTS]);
        if self.files.find(pattern!("SECRET_KEY")).is_none() {
            generate_secret(survey.existing, "SECRET_KEY", SECRET_LENGTH, &file.path, draft);
        }

        if self.files.find(pattern!("DJANGO_VITE")).is_some() {
            text.push_str(VITE_MANIFEST);
        }

        if let Some(place) = self.computed_static_url() {
            text.push_str(COMPUTED_URL);
            draft.explain(&place, "STATIC_URL is computed, so Django serves the static files".to_owned());
        }

        let write = format!("cat > {} <<'END'\n{text}END", quoted(&path));
        let summary = "these settings are used, with the cluster's hostnames, database and paths";
        draft.prepare.insert(0, Command::script(write, &file.path, summary));
        draft.replace(SETTINGS_VARIABLE, format!("{}{WRAPPER_SUFFIX}", self.module));
    }

    /// Collects the static files, and lets the node serve them and the public uploads.
    fn serve_files(&self, survey: &Survey<'_>, file: &File, media: Option<&str>, draft: &mut Draft) {
        let mut served = Map::new();
        if let Some((directory, prefix)) = media.zip(self.prefix("MEDIA_URL"))
            && uploads::may_publish(&survey.code, &prefix, draft)
        {
            served.insert(prefix, directory.into());
        }

        // The project's own commands come after the wrapper, which decides where the files go.
        draft.prepare.retain(|command| !command.text.starts_with("python manage.py collectstatic"));
        if self.has_static_files() {
            let position = draft.prepare.iter().position(|command| command.text.contains("manage.py compress"));
            let collect = Command::new(format!("python {} collectstatic --noinput", quoted(&self.manage)), &file.path);
            draft.prepare.insert(position.unwrap_or(draft.prepare.len()), collect);
            // A part of an expression may be another path, whose pages the node would hide.
            let is_left_to_django = self.has_own_file_server() || self.computed_static_url().is_some();
            if !is_left_to_django && let Some(prefix) = self.prefix("STATIC_URL") {
                served.insert(prefix, STATIC_ROOT.into());
            }
        }

        for (prefix, directory) in &served {
            let directory = directory.as_str().unwrap_or_default();
            let conclusion = format!("the files in `{directory}` are served at {prefix}");
            draft.explain(&file.path, conclusion);
        }

        let web = draft.processes.iter_mut().find(|process| !process.is_worker);
        if let Some(web) = web
            && !served.is_empty()
        {
            web.keys.insert("static", Value::Object(served));
        }
    }

    /// Keeps the uploads, if the project has any on its disk. Returns their directory.
    fn keep_uploads(&self, survey: &Survey<'_>, draft: &mut Draft) -> Option<String> {
        // `/data` has the application's directory services.
        if draft.is_image()
            || self
                .files
                .matches(pattern!(r#"storages\.backends|MediaCloudinaryStorage|MEDIA_ROOT *= *['"]/data/"#))
                .any(|storage| storage.is_unconditional())
        {
            return None;
        }

        let root = self.value("MEDIA_ROOT");
        if root.is_some() {
            // This replaces what `needs::keep` has concluded at first sight.
            draft.keep.retain(|(path, reason)| !path.is_directory() || !reason.contains("settings"));
        }

        let path = root.as_ref().map(|(assignment, value)| survey.code.path(assignment.file, value));
        // A variable without a default leaves the choice to the platform.
        let only_variable = pattern!(r#"^[\w.]+[(\[]['"][A-Z_]+['"][)\]]\s*(#|$)"#);
        if let Some((assignment, value)) = &root
            && path == Some(Err(PathError::Computed))
            && !only_variable.is_match(value)
        {
            self.add_computed_media(survey, &assignment.place(), draft);
            return None;
        }

        let field = || survey.code.find(pattern!(r"models\.(File|Image)Field\("));
        let place = root.map(|(assignment, _)| assignment).or_else(field)?.place();
        let directory = path.and_then(Result::ok).unwrap_or_else(|| "media".to_owned());

        draft.keep_uploads(&format!("{directory}/"), &place);
        Some(directory)
    }

    /// Keeps the usual directory for uploads if the repository reserves it for them.
    fn add_computed_media(&self, survey: &Survey<'_>, place: &str, draft: &mut Draft) {
        let directory = format!("{}media/", self.manage.trim_end_matches("manage.py"));
        let mut names = survey.source.paths.iter().filter_map(|path| path.strip_prefix(&directory)).peekable();
        let has_only_placeholders = names.peek().is_some() && names.all(|name| pattern!(r"(^|/)\.\w+$").is_match(name));

        if has_only_placeholders {
            draft.keep_uploads(&directory, place);
        } else {
            draft.notice(format!(
                "{place}: MEDIA_ROOT is only known at run time, so the plan neither keeps nor serves that directory"
            ));
        }
    }
}

/// The module for production: a module with that name next to the default of `wsgi.py`, or else that default.
fn default_module(survey: &Survey<'_>, top: &str, draft: &Draft) -> Option<String> {
    let named = survey.code.matches(pattern!(r#"DJANGO_SETTINGS_MODULE['"],\s*['"]([\w.]+)"#));
    let served = managed_wsgi(survey.source);
    let default = named.min_by_key(|mention| {
        (
            served.as_ref() != Some(&mention.file.path),
            !mention.file.path.ends_with("wsgi.py"),
            !mention.file.path.ends_with("manage.py"),
        )
    });
    let guessed = || {
        let wsgi = survey.source.paths.iter().find_map(|path| path.strip_prefix(top)?.strip_suffix("/wsgi.py"))?;
        Some(format!("{}.settings", wsgi.replace('/', ".")))
    };
    let default = default.map(|mention| mention.group(1).to_owned()).or_else(guessed)?;

    // A package that has code of its own chooses among its modules itself.
    if file_of(survey, top, &default)
        .is_some_and(|file| file.path.ends_with("__init__.py") && file.text.contains("if "))
    {
        return Some(default);
    }

    let parent = default.rsplit_once('.').map_or("", |(parent, _)| parent);
    let names = ["production", "prod", "settings_production", "settings_prod"];
    let mut production_modules =
        [default.as_str(), parent].into_iter().flat_map(|package| names.map(|name| format!("{package}.{name}")));
    // The default can be an empty package. The wrapper makes settings for development safe.
    let suffixes = ["", ".local", ".dev", ".development", ".base"].into_iter();
    let is_complete = |module: &String| load(survey, top, module).find(pattern!(r"\bDATABASES\b")).is_some();
    // An image chooses its settings itself. If each installation writes that module, the shared module has the
    // variables.
    let reads_base = draft.is_image();
    let lacks_default = file_of(survey, top, &default).is_none();

    production_modules
        .find(|module| file_of(survey, top, module).is_some())
        .or_else(|| {
            suffixes
                .map(|name| format!("{default}{name}"))
                .chain((reads_base && lacks_default).then(|| format!("{parent}.base")))
                .find(is_complete)
        })
        .or_else(|| Some(default.clone()))
}

fn file_of(survey: &Survey<'_>, top: &str, module: &str) -> Option<File> {
    let stem = format!("{top}{}", module.replace('.', "/"));
    [format!("{stem}.py"), format!("{stem}/__init__.py")]
        .into_iter()
        .find_map(|path| Some(File::new(&path, &survey.source.text(&path)?)))
}

/// The file of a module, and the files from which it imports everything. Files for development are left out if there is
/// a choice.
fn load(survey: &Survey<'_>, top: &str, module: &str) -> Code {
    let mut files: Vec<File> = Vec::new();
    let mut pending = vec![(module.to_owned(), true)];
    while let Some((module, is_loaded)) = pending.pop() {
        let Some(mut file) =
            file_of(survey, top, &module).filter(|file| files.iter().all(|loaded| loaded.path != file.path))
        else {
            continue;
        };
        file.is_loaded = is_loaded;

        for import in file.matches(pattern!(r"from (\.*)([\w.]+) import \*")) {
            let path = file.path.strip_prefix(top).unwrap_or_default();
            let mut package = Vec::from_iter(path.split('/'));
            let levels = import.group(1).len();
            package.truncate(if levels == 0 { 0 } else { package.len().saturating_sub(levels) });
            package.push(import.group(2));
            if import.is_unconditional() || !pattern!(r"dev|local|test").is_match(import.group(2)) {
                pending.push((package.join("."), is_loaded && import.is_unconditional()));
            }
        }
        files.push(file);
    }
    Code(files)
}

/// The pattern for the start of a setting, whose name is its first group.
fn assignments() -> &'static Regex {
    pattern!(r"(?m)^[ \t]*([A-Z_]+) *= *")
}

/// The path in the value of a setting such as `STATIC_URL`, if it is on this site.
fn local_path(value: &str) -> Option<String> {
    let path = capture(pattern!(r#"(?:^|, *(?:default *= *)?)['"]/?([\w-]+(?:/[\w-]+)*)/?['"]"#), value)?;
    Some(format!("/{path}"))
}
