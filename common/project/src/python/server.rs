//! Finds the application of a Python project, and the web server for it.
//!
//! By default, Gunicorn listens before it has loaded the application. With `--preload`, a broken application never
//! listens, and so does not replace a working one.

use common::launch::quoted;

use super::super::Source;

/// Modules that usually contain the application, the most likely first.
const MODULES: [&str; 5] = ["wsgi.py", "asgi.py", "app.py", "main.py", "server.py"];
/// Packages whose applications are not the project's.
const NOT_SERVED: [&str; 5] = ["test", "tests", "docs", "examples", "scripts"];

/// The command that serves an application.
pub(super) struct WebServer {
    pub(super) command: String,
    /// The package that the command needs, if any.
    pub(super) package: &'static str,
    /// The file that it comes from.
    pub(super) reason: String,
}

/// An application in a module.
enum Application {
    /// A variable, or the call of a factory.
    Wsgi(String),
    Asgi(String),
    AsgiFactory,
}

pub(super) fn find(source: &Source<'_>) -> Option<WebServer> {
    if source.has("manage.py") {
        let mut modules = source
            .paths
            .iter()
            .filter_map(|path| path.strip_suffix("/wsgi.py"));
        if let Some(project) = modules.find(|module| !module.contains(['/', '.'])) {
            return Some(WebServer {
                command: format!(
                    "gunicorn --preload --bind 0.0.0.0:$PORT {}",
                    quoted(&format!("{project}.wsgi"))
                ),
                package: "gunicorn",
                reason: format!("{project}/wsgi.py"),
            });
        }
        return None;
    }
    let script = MODULES.iter().find(|file| source.has(file));
    // Such a script starts the application itself.
    let has_own_server = script
        .and_then(|file| source.text(file))
        .is_some_and(|text| {
            ["PORT", "__main__", ".run("]
                .iter()
                .any(|sign| text.contains(sign))
        });
    let nested = MODULES.iter().chain(&["__init__.py"]).flat_map(|module| {
        source.paths.iter().filter(move |path| {
            let inner = path
                .strip_prefix("src/")
                .filter(|inner| inner.contains('/'))
                .unwrap_or(path);
            inner
                .split_once('/')
                .is_some_and(|(package, file)| file == *module && !NOT_SERVED.contains(&package))
        })
    });
    let nested = nested.map(String::as_str).filter(|_| !has_own_server);
    let found = MODULES
        .into_iter()
        .chain(nested)
        .find_map(|file| in_file(source, file));
    found.or_else(|| {
        let file = script?;
        Some(WebServer {
            command: format!("python {file}"),
            package: "",
            reason: (*file).to_owned(),
        })
    })
}

fn in_file(source: &Source<'_>, file: &str) -> Option<WebServer> {
    let inner = file
        .strip_prefix("src/")
        .filter(|_| !source.has("src/__init__.py"));
    let module = inner
        .unwrap_or(file)
        .trim_end_matches(".py")
        .trim_end_matches("/__init__")
        .replace('/', ".");
    let target = |name: &str| quoted(&format!("{module}:{name}"));
    let uvicorn = |name: &str, option: &str| {
        let directory = inner.map_or("", |_| " --app-dir src");
        (
            "uvicorn",
            format!(
                "uvicorn {} --host 0.0.0.0 --port $PORT{option}{directory}",
                target(name)
            ),
        )
    };
    let (package, command) = match application(file, &source.text(file)?)? {
        Application::Asgi(name) => uvicorn(&name, ""),
        Application::AsgiFactory => uvicorn("create_app", " --factory"),
        Application::Wsgi(name) => {
            let directory = inner.map_or("", |_| " --pythonpath src");
            (
                "gunicorn",
                format!(
                    "gunicorn --preload --bind 0.0.0.0:$PORT{directory} {}",
                    target(&name)
                ),
            )
        }
    };
    Some(WebServer {
        command,
        package,
        reason: file.to_owned(),
    })
}

fn application(file: &str, text: &str) -> Option<Application> {
    let is_asynchronous = file.ends_with("asgi.py")
        || ["FastAPI(", "Starlette("]
            .iter()
            .any(|class| text.contains(class));
    let named = |name: &str| match name.to_owned() {
        name if is_asynchronous => Application::Asgi(name),
        name => Application::Wsgi(name),
    };
    let has_framework = is_asynchronous || text.contains("Flask(");
    let is_entry = file.ends_with("sgi.py");
    let created = text.lines().filter_map(assignment).find(|(name, value)| {
        // `flask.Flask(…)`
        let called = value
            .split_once('(')
            .and_then(|(called, _)| called.rsplit('.').next());
        ["FastAPI", "Starlette", "Flask"].contains(&called.unwrap_or_default())
            // Tornado has its own server.
            || (*name == "application" && (is_entry || !text.contains("tornado")))
            || (*name == "app" && (is_entry || (called == Some("create_app") && has_framework)))
    });
    let defines = |function: &str| text.lines().any(|line| line.starts_with(function));
    let imported = text
        .lines()
        .filter(|line| is_entry && line.starts_with("from "));
    let mut imported = imported
        .filter_map(|line| line.split('#').next()?.split_once(" import "))
        .flat_map(|(_, names)| {
            names
                .split(',')
                .filter_map(|name| name.split_whitespace().last())
        });
    if let Some((name, _)) = created {
        Some(named(name))
    } else if defines("def application(") {
        Some(named("application"))
    } else if let Some(name) = imported.find(|name| ["app", "application"].contains(name)) {
        Some(named(name))
    } else if !has_framework || !text.lines().any(is_plain_factory) {
        None
    } else if is_asynchronous {
        Some(Application::AsgiFactory)
    } else {
        Some(Application::Wsgi("create_app()".to_owned()))
    }
}

/// True for the definition of a factory that can be called without arguments.
fn is_plain_factory(line: &str) -> bool {
    let first = line
        .strip_prefix("def create_app(")
        .and_then(|rest| rest.split([',', ')']).next());
    first.is_some_and(|first| first.is_empty() || first.contains(['=', '*']))
}

/// The name and the value of a module's variable.
fn assignment(line: &str) -> Option<(&str, &str)> {
    let (target, value) = line.split_once('=')?;
    let name = target.split(':').next()?.trim_end();
    let is_name = !name.is_empty()
        && name
            .chars()
            .all(|one| one.is_ascii_alphanumeric() || one == '_');
    is_name.then_some((name, value.trim_start()))
}
