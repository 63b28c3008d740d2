//! Finds the SQLite databases and the uploads that a project writes, and keeps them.

use common::launch::quoted;
use common::pattern::{capture, pattern};

use super::variables::{Variable, Variables};
use super::{Storage, Survey};
use crate::draft::Draft;
use crate::evidence::code::{File, Match, expression};
use crate::needs::keep::is_database;
use common::application::keep::KeptPath;

/// The most places with the path of a database that are followed.
const DATABASES_MAX: usize = 100;

pub(super) fn add(survey: &Survey<'_>, variables: &Variables, storage: Storage, draft: &mut Draft) {
    if draft.is_image() {
        return;
    }

    add_sqlite(survey, variables, draft);
    let kept = survey.existing.kept.as_deref().unwrap_or_default();
    draft.keep.retain(|(path, _)| storage == Storage::Files || !path.is_database() || path.is_in(kept));

    let uploads = pattern!(
        r#"(?:\bdest(?:ination)?: *|\b(?:cb|callback)\(null, *|(?i:\b\w*uploads?_?(?:folder|dir|directory|path|root|dest))['"\]]*(?:: *\w+)? *= *)"#
    );
    for destination in survey.code.matches(uploads) {
        let is_upload = |path: &String| {
            // A directory with the project's own scripts or style sheets would hide the files of later releases.
            let has_code = |file: &String| {
                file.starts_with(&format!("{path}/")) && pattern!(r"\.([jt]s|css|py|html|php)$").is_match(file)
            };
            let is_named =
                pattern!(r"(?i)(upload|media|image|img|file|photo|picture|avatar|attachment|document|storage)s?(/|$)")
                    .is_match(path);
            is_named
                && pattern!(r"(?i)upload|multer").is_match(&destination.file.text)
                && !path.contains('.')
                && !survey.source.paths.iter().any(has_code)
        };
        let value = expression(destination.after(), &['\n', ',', ';']);
        // Django stores uploads below MEDIA_ROOT, not below the working directory.
        if survey.uses("Django").is_some() && value.starts_with(['"', '\'']) {
            continue;
        }

        let path = survey.code.path(destination.file, value);
        if let Some(path) = path.ok().filter(is_upload) {
            draft.keep_uploads(&path, &destination.place());
        }
    }
}

/// True if a project uses SQLite, but no path of a database was found.
pub(super) fn has_unknown_sqlite(survey: &Survey<'_>, draft: &Draft) -> bool {
    let is_used = survey.packages.has("better-sqlite3|sqlite3|@libsql/client")
        || survey.code.find(pattern!(r"(?i)sqlite|libsql")).is_some();
    is_used && draft.disks.is_empty() && !draft.keep.iter().any(|(path, _)| path.is_database())
}

/// True if only the first start can show where a project has its database.
pub(super) fn are_hidden(source: &crate::source::Source<'_>, draft: &Draft) -> bool {
    let build_files = "go.mod Cargo.toml pom.xml build.gradle build.gradle.kts mix.exs";
    let is_compiled = build_files.split(' ').any(|file| source.has(file));
    let is_guess = |(path, place): &(KeptPath, String)| path.is_database() && crate::draft::is_guess(place);
    is_compiled || draft.tools.contains_key("dotnet") || draft.keep.iter().any(is_guess)
}

/// True if a path is the argument of a function that may put it into any directory, such as `tmpPath("db.sqlite3")`.
fn has_unknown_base(path: &Match<'_>) -> bool {
    let known_functions =
        pattern!(r"(?i)^(connect|\w*database|open|create_\w*engine|sequelize|drizzle|config|parse|sqlite\w*|init\w*)$");
    let line = path.line();
    let before = line.split(path.group(0)).next().unwrap_or_default();
    capture(pattern!(r"(\w+)\( *$"), before).is_some_and(|function| !known_functions.is_match(function))
}

/// True if a string that ends like a database is a key, or the name of a module such as `sessions.backends.db`.
fn is_name(survey: &Survey<'_>, mention: &Match<'_>) -> bool {
    let Some(name) = capture(pattern!(r#"^['"]([\w.]+)['"]"#), mention.group(0)) else { return false };
    let before = mention.line().split(mention.group(0)).next().unwrap_or_default();

    let is_subscript = pattern!(r"[\w)\]]\[ *$").is_match(before);
    let is_key = pattern!(r#"^['"][\w.]+['"]:"#).is_match(mention.group(0));
    if is_subscript || is_key {
        return true;
    }

    let is_used_as_file = pattern!(r"(?i)connect|sqlite|database|name|path|file").is_match(before);
    let module = name.replace('.', "/");
    let is_own_module = survey.source.has(&format!("{module}.py")) || survey.source.has_below(&format!("{module}/"));
    let is_module = is_own_module || name.matches('.').count() > 1;
    mention.file.path.ends_with(".py") && is_module && !is_used_as_file
}

/// Gives a value to the variable from which a project takes its SQLite file, if it has none.
pub(super) fn name_sqlite(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) {
    let names = pattern!(r"^(SQLALCHEMY_)?(DATABASE|DB|SQLITE)_(UR[IL]|PATH|FILE(_?NAME)?)$");
    let has = |packages| survey.packages.has(packages);
    let named = variables.iter().filter(|(name, _)| names.is_match(name));
    let has_default = |(_, variable): (_, &Variable)| variable.default.as_deref().is_some_and(is_database);
    if named.clone().any(has_default) {
        return;
    }

    for (name, variable) in named {
        let lacks_value = !variable.line.is_empty()
            && variable.default.as_ref().is_none_or(String::is_empty)
            && !draft.has_variable(name)
            && !survey.existing.variables.contains_key(name);

        let example = variable.example.as_deref();
        let value = match example.filter(|value| is_database(value)) {
            Some(example) => example,
            None if has("@libsql/client") => "file:database.sqlite",
            None if has("better-sqlite3|sqlite3") => "database.sqlite",
            None => continue,
        };
        if lacks_value && !draft.is_image() && !pattern!(r"^/|:////").is_match(value) {
            draft.guess(&variable.place, &format!("{name} is `{value}`"));
            draft.set(name, value);
        }
    }
}

fn add_sqlite(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) {
    let in_code = pattern!(
        r#"(?:\b(?:[\w.]*(?:join|resolve)\(|str\(|Path\(|\w+ */ *)[^=:\n]*?)?f?['"`][^'"`\n]*(?:\{[^}\n]*)?\w\.(?:sqlite3?|db)['"`][^,;\n]*"#
    );
    let in_code = survey
        .code
        .matches(in_code)
        .filter(|mention| {
            !pattern!(r"(?i)test|backup|\bimport\b|\bfrom ['\x22]|require\(|django\.db").is_match(mention.line())
        })
        .filter(|mention| !has_unknown_base(mention) && !is_name(survey, mention));

    let mut paths: Vec<(String, String)> = Vec::new();
    for mention in in_code.take(DATABASES_MAX) {
        // `tempfile.gettempdir()` or `os.tmpdir()`, or a variable that is named after it.
        let line = mention.line().to_lowercase().replace('_', "");
        let uses = |name| line.contains(name) && mention.file.text.contains(&format!("{name}()"));
        if uses("tempdir") || uses("tmpdir") {
            draft.warn(format!(
                "{} puts a database in the temporary directory, where each restart loses it: \
                 unless a setting already moves it, give it a path in the project",
                mention.place()
            ));
            continue;
        }

        let path = survey.code.path(mention.file, mention.group(0));
        let named = path.into_iter().flat_map(|path| candidates(survey, path, mention.group(0)));

        // A developer's own file shows where the code puts it.
        let name = capture(pattern!(r"([\w.-]+\.(?:sqlite3?|db))\b"), mention.group(0));
        let local_files = survey.source.find(|path| path.rsplit('/').next() == name);
        paths.extend(named.chain(local_files.cloned()).map(|path| (path, mention.place())));
    }

    let top = File::new("", "");
    for (name, variable) in variables {
        let value = draft.env.get(name).filter(|value| is_database(value));
        let path = value.and_then(|value| survey.code.path(&top, &format!("'{value}'")).ok());
        let candidate_paths = path.map(|path| candidates(survey, path, value.map_or("", String::as_str)));
        paths.extend(candidate_paths.into_iter().flatten().map(|path| (path, variable.place.clone())));
    }

    if survey.uses("Laravel").is_some() {
        paths = vec![("database/database.sqlite".to_owned(), "artisan".to_owned())];
    } else if survey.code.find(pattern!(r"(?i)sqlite|libsql")).is_none() {
        return;
    }

    // These paths replace what the settings of a few frameworks suggest at first sight.
    if !paths.is_empty() {
        draft.keep.retain(|(path, _)| !path.is_database());
    }
    for (path, place) in paths.into_iter().filter(|(path, _)| is_database(path)) {
        draft.keep(&path, &place);
        // The build may open the database, and repositories have no empty directories.
        if let Some((directory, _)) = path.rsplit_once('/') {
            draft.prepare_first(format!("mkdir -p -- {}", quoted(directory)), &place);
        }
    }
}

/// The files that a path can mean. Some libraries do not resolve it in the working directory.
fn candidates(survey: &Survey<'_>, path: String, text: &str) -> Vec<String> {
    let is_relative_url = pattern!(r#"^['"]?(sqlite:///|file:)[\w./-]+['"]?[\s)}]*$"#).is_match(text);
    let schema = survey.uses("Prisma");
    if !is_relative_url {
        vec![path]
    } else if let Some(package) = survey.packages.get("flask-sqlalchemy") {
        let is_old = package.is_older_than(&[3]);
        let application = if is_old { survey.code.find(pattern!(r"\bFlask\(")) } else { None };
        let directory = application.map_or("instance", |call| call.file.path.rsplit_once('/').unwrap_or_default().0);
        let whole = format!("{directory}/{path}");
        vec![whole.trim_start_matches('/').to_owned()]
    } else if let Some((directory, _)) = schema.and_then(|used| used.file.rsplit_once('/')) {
        // Prisma 7 changed whether the path is relative to the schema, so both files are candidates.
        vec![format!("{directory}/{path}"), path]
    } else {
        vec![path]
    }
}
