//! The paths at which known frameworks and applications store their data.

use super::Source;
use super::draft::Draft;
use super::python::settings_with;

/// A file that identifies an application, and the paths with its data.
const APPLICATIONS: [(&str, &[&str]); 2] = [
    // Kanboard.
    ("app/Core/Base.php", &["data"]),
    // DokuWiki. The rest of `conf` has the defaults of each version.
    (
        "doku.php",
        &[
            "data",
            "conf/local.php",
            "conf/plugins.local.php",
            "conf/users.auth.php",
            "conf/acl.auth.php",
        ],
    ),
];

/// Extensions of SQLite databases.
const DATABASES: [&str; 3] = [".sqlite3", ".sqlite", ".db"];

/// Adds the paths with the project's data.
pub(super) fn add(source: &Source<'_>, draft: &mut Draft) {
    for (file, paths) in APPLICATIONS.iter().filter(|(file, _)| source.has(file)) {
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
    let is_database = |path: &String| DATABASES.iter().any(|ending| path.ends_with(ending));
    let Some(database) = code(&text).filter_map(below_base).find(is_database) else {
        return;
    };
    draft.keep(&database, file);
    let mut media = code(&text).filter(|line| line.starts_with("MEDIA_ROOT"));
    if let Some(media) = media.find_map(below_base) {
        draft.keep(&format!("{media}/"), file);
    }
}

/// The path in an expression such as `BASE_DIR / "data" / "db.sqlite3"` or `os.path.join(BASE_DIR, 'media')`.
fn below_base(line: &str) -> Option<String> {
    let (_, rest) = line.split_once("BASE_DIR")?;
    let expression = rest.split([')', '}', '#']).next()?;
    let texts = expression.split(['"', '\'']).skip(1).step_by(2);
    let names: Vec<&str> = texts.map(|text| text.trim_matches('/')).collect();
    (!names.is_empty() && !rest.starts_with('.')).then(|| names.join("/"))
}

fn mentions(source: &Source<'_>, file: &str, wanted: &str) -> bool {
    let text = source.text(file).unwrap_or_default();
    code(&text).any(|line| line.contains(wanted))
}

/// The lines that are not comments.
fn code(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(str::trim_start);
    lines.filter(|line| !line.starts_with('#'))
}
