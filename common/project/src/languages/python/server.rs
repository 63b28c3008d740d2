//! Finds the application of a Python project, and the web server for it.

use common::launch::quoted;
use common::manifest::runtime;
use common::pattern::pattern;

use crate::draft::IMPORT_CHECK;
use crate::evidence::dependencies::Dependencies;
use crate::evidence::frameworks::{self, ASGI};
use crate::source::Source;

/// Modules that usually contain the application, the most likely first.
const APPLICATION_MODULES: [&str; 5] = ["wsgi.py", "asgi.py", "app.py", "main.py", "server.py"];
/// Scripts that often create the application with the settings for production.
const SCRIPTS: [&str; 3] = ["run.py", "application.py", "manage.py"];
/// Packages whose applications are not the project's.
const NOT_SERVED: [&str; 5] = ["test", "tests", "docs", "examples", "scripts"];
/// The file that Gunicorn reads without being told to.
const GUNICORN_CONFIG: &str = "gunicorn.conf.py";
/// Enough that a few slow pages do not stop a site, and few enough for the connections of a small database.
pub(crate) const GUNICORN_THREADS: u32 = 8;
/// The assignment that gives Gunicorn the workers of gevent, unless the user's own options choose others.
const GEVENT_OPTION: &str = "GUNICORN_CMD_ARGS=\"--worker-class=gevent $GUNICORN_CMD_ARGS\"";

/// The command that serves an application.
pub(crate) struct WebServer {
    pub(crate) command: String,
    /// The package that the command needs, if any.
    pub(crate) package: &'static str,
    /// The file that it comes from.
    pub(crate) reason: String,
}

/// An application in a module.
enum Application {
    /// A variable, or the call of a factory.
    Wsgi(String),
    Asgi(String),
    AsgiFactory,
}

impl WebServer {
    /// A server that the project has itself, so that it needs no further package.
    fn own(command: String, file: &str) -> Self {
        Self { command, package: "", reason: file.to_owned() }
    }
}

pub(crate) fn find(source: &Source<'_>) -> Option<WebServer> {
    if let Some(server) = django(source) {
        return Some(server);
    }

    let packages = Dependencies::python(source);
    let used = frameworks::find(source, runtime::PYTHON, &packages);
    let application = find_application(source)
        .map(|(file, application)| launcher(source, file).unwrap_or_else(|| serve(source, file, &application)));
    application.or_else(|| {
        if let Some((command, file)) = frameworks::server(&used) {
            return Some(WebServer::own(command, file));
        }

        let file = APPLICATION_MODULES.iter().find(|file| source.has(file))?;
        // A script that only runs an imported application would start Flask's server for development, and its debugger.
        let text = source.text(file).unwrap_or_default();
        let call = text
            .lines()
            .skip_while(|line| !line.contains("__main__"))
            .nth(1)
            .and_then(|line| line.trim().split_once(".run("));
        if packages.has("flask")
            && let Some((name @ ("app" | "application"), _)) = call
        {
            return Some(serve(source, file, &Application::Wsgi(name.to_owned())));
        }
        Some(WebServer::own(format!("python {file}"), file))
    })
}

/// The script with the name of the application's package. Without it, the application has not been set up.
fn launcher(source: &Source<'_>, module: &str) -> Option<WebServer> {
    let script = format!("{}.py", module.strip_suffix("/__init__.py")?);
    let text = source.text(&script)?;
    // This script would only start Flask's server for development.
    let only_runs_factory = text.contains("= create_app(") && text.contains("app.run(");
    let is_launcher = text.contains("__main__") && !only_runs_factory;
    is_launcher.then(|| WebServer::own(format!("python {}", quoted(&script)), &script))
}

/// The `wsgi.py` next to the settings that `manage.py` names, or next to their package.
pub(crate) fn managed_wsgi(source: &Source<'_>) -> Option<String> {
    let text = source.text("manage.py")?;
    let (_, rest) = text.split_once("DJANGO_SETTINGS_MODULE")?;
    let settings = rest.split(['"', '\'']).nth(2)?.replace('.', "/");
    settings
        .rmatch_indices('/')
        .take(2)
        .map(|(end, _)| format!("{}/wsgi.py", settings.split_at(end).0))
        .find(|path| source.has(path))
}

/// The server of a Django project, which may be in a directory such as `src`.
pub(super) fn django(source: &Source<'_>) -> Option<WebServer> {
    let files = source.paths.iter().filter_map(|path| {
        let captures = pattern!(r"^(|\w+/)[^/.]+/wsgi\.py$").captures(path)?;
        let top = captures.get(1)?.as_str();
        let is_project = source.has(&format!("{top}manage.py"));
        is_project.then_some((path, top))
    });

    let managed = managed_wsgi(source);
    let preferred = managed.iter().map(|path| (path, ""));
    let (path, top) = preferred.chain(files).min_by_key(|(_, top)| !top.is_empty())?;

    let module = path.strip_prefix(top)?.strip_suffix(".py")?;
    let target = quoted(&module.replace('/', "."));
    let option = if top.is_empty() { String::new() } else { format!("--pythonpath {top} ") };
    Some(WebServer {
        command: gunicorn(source, path, &format!("{option}{target}")),
        package: "gunicorn",
        reason: path.clone(),
    })
}

/// The command that serves the WSGI application in a file.
///
/// Gunicorn listens before its workers have imported the application, so a broken release would look healthy. With
/// `--preload`, the import comes first, but threads that it starts stay in the master process, which gets no requests.
fn gunicorn(source: &Source<'_>, file: &str, arguments: &str) -> String {
    let mut server = format!("exec gunicorn --bind 0.0.0.0:$PORT {arguments}");
    if !configures_workers(source) {
        let option = if patches_with_gevent(source, file) { GEVENT_OPTION.to_owned() } else { threads_option() };
        server = format!("{option} {server}");
    }
    format!("{IMPORT_CHECK} {arguments} && {server}")
}

/// The assignment that gives Gunicorn its threads. The user's own options come later, so they take precedence.
pub(crate) fn threads_option() -> String {
    format!("GUNICORN_CMD_ARGS=\"--threads={GUNICORN_THREADS} $GUNICORN_CMD_ARGS\"")
}

/// True if the project has chosen Gunicorn's kind of worker, or its threads. Our option would override that choice.
fn configures_workers(source: &Source<'_>) -> bool {
    source.text(GUNICORN_CONFIG).is_some_and(|text| pattern!(r"(?m)^\s*(?:threads|worker_class)\b").is_match(&text))
}

/// True if a file lets gevent patch the standard library. A worker with threads would then hang at its first request.
fn patches_with_gevent(source: &Source<'_>, file: &str) -> bool {
    let call = pattern!(r"(?m)^[^#\n]*\bmonkey\.patch_all\(");
    source.text(file).is_some_and(|text| text.contains("gevent") && call.is_match(&text))
}

/// The application as Flask's command line takes it.
pub(crate) fn flask_application(source: &Source<'_>) -> Option<String> {
    match find_application(source)? {
        (file, Application::Wsgi(name)) => Some(format!("{file}:{name}")),
        (_, Application::Asgi(_) | Application::AsgiFactory) => None,
    }
}

/// The most likely application, and its file.
fn find_application<'a>(source: &Source<'a>) -> Option<(&'a str, Application)> {
    // Python imports the package `app` instead of `app.py`.
    let package_of = |file: &str| source.paths.get(&format!("{}/__init__.py", file.trim_end_matches(".py")));
    let script = APPLICATION_MODULES.iter().find(|file| source.has(file) && package_of(file).is_none());
    // A script with one of these signs starts the application itself.
    let has_own_server = script
        .and_then(|file| source.text(file))
        .is_some_and(|text| ["PORT", "__main__", ".run("].iter().any(|sign| text.contains(sign)));

    let modules = APPLICATION_MODULES.iter().chain(&["__init__.py", "web.py"]);
    let nested = modules.flat_map(|module| {
        source.paths.iter().filter(move |path| {
            let inner = path.strip_prefix("src/").filter(|inner| inner.contains('/')).unwrap_or(path);
            inner.split_once('/').is_some_and(|(package, file)| file == *module && !NOT_SERVED.contains(&package))
        })
    });

    let mut files = APPLICATION_MODULES.to_vec();
    files.extend(SCRIPTS);
    if !has_own_server {
        files.extend(nested.map(String::as_str));
    }

    for file in files.iter_mut().filter(|file| source.has(file)) {
        *file = package_of(file).map_or(*file, String::as_str);
    }

    let packages = Dependencies::python(source);
    files.into_iter().find_map(|file| {
        let text = source.text(file)?;
        let detected = application(file, &text, &packages).or_else(|| {
            if text.contains("Flask(") && has_factory(&text, "create_application") {
                return Some(Application::Wsgi("create_application()".to_owned()));
            }
            let (name, _) = text.lines().filter_map(assignment).find(|(_, value)| value.starts_with("create_app("))?;
            file.ends_with("wsgi.py").then(|| Application::Wsgi(name.to_owned()))
        })?;
        Some((file, detected))
    })
}

fn serve(source: &Source<'_>, file: &str, application: &Application) -> WebServer {
    let path_in_src = if source.has("src/__init__.py") { None } else { file.strip_prefix("src/") };
    let module = path_in_src.unwrap_or(file).trim_end_matches(".py").trim_end_matches("/__init__").replace('/', ".");
    let target = |name: &str| quoted(&format!("{module}:{name}"));
    let uvicorn = |name: &str, option: &str| {
        let directory = if path_in_src.is_some() { " --app-dir src" } else { "" };
        let command = ASGI.replace("{app}", &target(name));
        ("uvicorn", format!("{command}{option}{directory}"))
    };

    let (package, command) = match application {
        Application::Asgi(name) => uvicorn(name, ""),
        Application::AsgiFactory => uvicorn("create_app", " --factory"),
        Application::Wsgi(name) => {
            let directory = if path_in_src.is_some() { "--pythonpath src " } else { "" };
            ("gunicorn", gunicorn(source, file, &format!("{directory}{}", target(name))))
        }
    };
    WebServer { command, package, reason: file.to_owned() }
}

/// The application in a file. It may come from a factory in another file.
fn application(file: &str, text: &str, packages: &Dependencies) -> Option<Application> {
    let is_asynchronous = file.ends_with("asgi.py")
        || ["FastAPI(", "Starlette("].iter().any(|class| text.contains(class))
        || (packages.has("fastapi") && !packages.has("flask") && !file.ends_with("wsgi.py"));
    let named = |name: &str| {
        if is_asynchronous { Application::Asgi(name.to_owned()) } else { Application::Wsgi(name.to_owned()) }
    };
    let has_framework = is_asynchronous || text.contains("Flask(") || packages.has("flask");
    let is_entry = file.ends_with("sgi.py");

    let is_factory = |function: &str| pattern!(r"^(create|make|get|build)_app").is_match(function);
    let created = text.lines().filter_map(assignment).find(|(name, value)| {
        // The function without its module, such as the `Flask` of `flask.Flask(…)`.
        let called = value.split_once('(').and_then(|(called, _)| called.rsplit('.').next());
        if ["FastAPI", "Starlette", "Flask"].contains(&called.unwrap_or_default()) {
            return true;
        }
        match *name {
            // Tornado has its own server.
            "application" => is_entry || !text.contains("tornado"),
            "app" => is_entry || (has_framework && called.is_some_and(is_factory)),
            _ => false,
        }
    });
    let defines = |function: &str| text.lines().any(|line| line.starts_with(function));
    let mut imported = text
        .lines()
        .filter(|line| is_entry && line.starts_with("from "))
        .filter_map(|line| line.split('#').next()?.split_once(" import "))
        .flat_map(|(_, names)| names.split(',').filter_map(|name| name.split_whitespace().last()));

    if let Some((name, _)) = created {
        Some(named(name))
    } else if defines("def application(") {
        Some(named("application"))
    } else if let Some(name) = imported.find(|name| ["app", "application"].contains(name)) {
        Some(named(name))
    } else if !has_framework || !has_factory(text, "create_app") {
        None
    } else if is_asynchronous {
        Some(Application::AsgiFactory)
    } else {
        Some(Application::Wsgi("create_app()".to_owned()))
    }
}

/// True if a module defines a factory with this name that can be called without arguments.
fn has_factory(text: &str, name: &str) -> bool {
    let start = format!("def {name}(");
    text.lines()
        .filter_map(|line| line.strip_prefix(&start)?.split([',', ')']).next())
        .any(|first| first.is_empty() || first.contains(['=', '*']))
}

/// The name and the value of a module's variable.
fn assignment(line: &str) -> Option<(&str, &str)> {
    let (target, value) = line.split_once('=')?;
    let name = target.split(':').next()?.trim_end();
    let is_name =
        !name.is_empty() && name.chars().all(|character| character.is_ascii_alphanumeric() || character == '_');
    is_name.then_some((name, value.trim_start()))
}
