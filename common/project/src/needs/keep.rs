//! The paths at which known frameworks and applications store their data.

use common::application::keep::SQLITE_EXTENSIONS;
use serde_json::Value;

use crate::draft::Draft;
use crate::languages::python::settings_with;
use crate::source::Source;

/// A file that identifies an application, and the paths with its data.
const PATHS_BY_MARKER_FILE: &[(&str, &[&str])] = &[
    // WordPress.
    ("wp-config-sample.php", &["wp-content/uploads"]),
    // MediaWiki.
    ("includes/WebStart.php", &["images"]),
    // FreshRSS.
    ("app/FreshRSS.php", &["data"]),
    // PrivateBin.
    ("lib/Data/Filesystem.php", &["data"]),
    // Shaarli.
    ("shaarli_version.php", &["data"]),
    // Uptime Kuma.
    ("server/uptime-kuma-server.js", &["data"]),
    // Etherpad.
    ("src/ep.json", &["var"]),
    // Kanboard.
    ("app/Core/Base.php", &["data"]),
    // DokuWiki. The rest of `conf` has the defaults of each version.
    ("doku.php", &["data", "conf/local.php", "conf/plugins.local.php", "conf/users.auth.php", "conf/acl.auth.php"]),
];

/// Packages of npm that are applications, and the paths with their data.
const PATHS_BY_NPM_PACKAGE: [(&str, &str); 2] = [("node-red", ".node-red/"), ("n8n", ".n8n/")];

/// Adds the paths with the project's data.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) {
    for (file, paths) in PATHS_BY_MARKER_FILE.iter().filter(|(file, _)| source.has(file)) {
        for path in *paths {
            draft.keep(path, file);
        }
    }

    if source.has("manage.py") {
        add_django(source, draft);
    }

    let mut modules = source.paths.iter().filter(|path| {
        let is_package = path.ends_with("/__init__.py") && path.matches('/').count() == 1;
        is_package || *path == "app.py"
    });
    // Flask's directory for files that are not deployed.
    if let Some(module) = modules.find(|path| mentions(source, path, "app.instance_path")) {
        draft.keep("instance", module);
    }

    // An invalid `package.json` installs no package that could write files.
    let package: Value =
        source.text("package.json").and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
    for (name, path) in PATHS_BY_NPM_PACKAGE {
        if package.get("name").is_some_and(|own_name| own_name == name)
            || package.pointer(&format!("/dependencies/{name}")).is_some()
        {
            draft.keep(path, "package.json");
        }
    }

    for file in ["config.py", "app.py"] {
        // `'sqlite:///' + os.path.join(basedir, 'app.db')`
        let text = source.text(file).unwrap_or_default();
        let path = code(&text)
            .filter(|line| line.contains("sqlite:///"))
            .filter_map(|line| path_under(line, "basedir"))
            .find(|path| is_database(path));
        if let Some(path) = path {
            draft.keep(&path, file);
        }
    }

    let rails = "config/database.yml";
    if mentions(source, rails, "storage/production.sqlite3") {
        draft.keep("storage", rails);
    }
}

/// Adds the SQLite database of a Django project, and its uploads.
fn add_django(source: &Source<'_>, draft: &mut Draft) {
    let Some(file) = settings_with(source, "sqlite") else {
        return;
    };
    let text = source.text(file).unwrap_or_default();
    let databases: Vec<String> =
        code(&text).filter_map(|line| path_under(line, "BASE_DIR")).filter(|path| is_database(path)).collect();
    if databases.is_empty() {
        return;
    }

    for database in databases {
        draft.keep(&database, file);
        // The build may open the database, and repositories have no empty directories.
        if let Some((directory, _)) = database.rsplit_once('/') {
            let command = format!("mkdir -p -- {}", common::launch::quoted(directory));
            if draft.prepare.iter().all(|step| step.text != command) {
                draft.arrange(command, file);
            }
        }
    }

    let media = code(&text).filter(|line| line.starts_with("MEDIA_ROOT")).find_map(|line| path_under(line, "BASE_DIR"));
    if let Some(media) = media {
        draft.keep(&format!("{media}/"), file);
    }
}

/// The path in an expression such as `BASE_DIR / "data" / "db.sqlite3"` or `os.path.join(BASE_DIR, 'media')`.
fn path_under(line: &str, base: &str) -> Option<String> {
    let (_, rest) = line.split_once(base)?;
    let expression = rest.split([')', '}', '#']).next()?;
    // Between the strings, anything but an operator is a key, a call or a variable.
    if expression.split(['"', '\'']).step_by(2).any(|code| code.contains(|sign| !" /,+".contains(sign))) {
        return None;
    }

    let names: Vec<&str> =
        expression.split(['"', '\'']).skip(1).step_by(2).map(|text| text.trim_matches('/')).collect();
    (!names.is_empty() && !rest.starts_with('.')).then(|| names.join("/"))
}

pub(crate) fn is_database(path: &str) -> bool {
    SQLITE_EXTENSIONS.iter().any(|ending| path.ends_with(ending))
}

fn mentions(source: &Source<'_>, file: &str, wanted: &str) -> bool {
    let text = source.text(file).unwrap_or_default();
    code(&text).any(|line| line.contains(wanted))
}

/// The lines that are not comments.
fn code(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim_start).filter(|line| !line.starts_with('#'))
}
