//! Makes a project's migrations its release command.

use common::launch::quoted;
use common::manifest::service::POSTGRES;
use common::pattern::{capture, compile, pattern};
use serde_json::Value;

use super::{Storage, Survey};
use crate::draft::{Command, Draft, Program};
use crate::evidence::dependencies::keys;
use crate::evidence::frameworks::Migration;
use crate::evidence::{dockerfile, scripts};
use crate::languages::{members, node};

/// The path of a project's own script for migrations.
const OWN_SCRIPT: &str = r"(?i)migrat\w*(\.[cm]?[jt]s|/\w+\.[jt]s)";
/// Runs the file in its argument if the database has no tables. Such files often drop tables first.
const RUN_IF_NO_TABLES: &str = concat!(
    r#"node -e '(async file => { const client = new (require("pg").Client)(process.env.DATABASE_URL); "#,
    "await client.connect(); ",
    r#"if (!(await client.query("select from pg_tables where schemaname = current_schema")).rowCount) "#,
    r#"file.endsWith(".sql") ? await client.query(fs.readFileSync(file, "utf8")) : "#,
    r#"child_process.execFileSync("node", [file], {stdio: "inherit"}); "#,
    "process.exit() })(process.argv[1])'",
);
/// Fails unless `drizzle-kit push` has reported success in the file `$log`. The program exits with 0 after it has
/// refused a change, and after an error of the database.
const CHECK_PUSH: &str = concat!(
    r#"grep -qE 'Changes applied|No changes detected' "$log" || "#,
    "{ echo 'drizzle-kit push has not applied the schema: make this change with a migration' >&2; exit 1; }",
);
/// Python's tools for migrations.
const PYTHON_TOOLS: &str = "flask-migrate|flask-alembic|alembic|yoyo-migrations|sqlalchemy-migrate";
/// The programs for migrations whose packages have other names.
const PACKAGES_BY_PROGRAM: [(&str, &str); 4] = [
    ("mikro-orm", "@mikro-orm/cli"),
    ("sequelize", "sequelize-cli"),
    ("typeorm-ts-node-commonjs", "ts-node"),
    ("typeorm-ts-node-esm", "ts-node"),
];

pub(super) fn add(survey: &Survey<'_>, storage: Storage, draft: &mut Draft) {
    if !draft.release_commands.is_empty() {
        return;
    }

    // A missing or invalid package.json has no scripts.
    let package: Value =
        serde_json::from_str(&survey.source.text("package.json").unwrap_or_default()).unwrap_or_default();
    let tool = survey.frameworks.iter().find_map(|used| Some((used, used.framework.migration?)));
    let migration_command = compile(tool.map_or(OWN_SCRIPT, |(_, migration)| migration.equivalent_pattern));
    let own_script = compile(OWN_SCRIPT);
    let migrates = |text: &String| migration_command.is_match(text) || own_script.is_match(text);
    if start_commands(survey, &package, draft).iter().any(migrates) {
        return;
    }

    // These migrations have no known command, and nothing may create the tables in their place.
    let has_command = tool.is_some_and(|(_, migration)| !migration.skips_migrations);
    let unknown_migrations = if has_command { None } else { find_migrations(survey) };
    let wanted_script = if unknown_migrations.is_some() { &own_script } else { &migration_command };

    let scripts = package
        .get("scripts")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
        .filter_map(|(name, text)| Some((name, text.as_str()?)));
    // A script can do more than its name says.
    let unsafe_words = pattern!(
        r"(?i)undo|down|rollback|revert|reset|fresh|drop|seed|\btest|generate|make|create|force|data-loss|docker|:(dev|local|qa|uat)\b|stag|development|--env[ =]dev"
    );
    let script = scripts
        .filter(|(name, text)| {
            wanted_script.is_match(text)
                && pattern!(r"migrat|^db:").is_match(name)
                && !unsafe_words.is_match(text)
                && !node::script_words(&package, vec![name]).iter().any(|word| unsafe_words.is_match(word))
        })
        .min_by_key(|(name, _)| (!name.contains("prod"), name.len()));

    if script.is_none()
        && let Some(file) = unknown_migrations
    {
        // Other projects usually migrate in their own code.
        let has_tool = tool.is_some() || survey.packages.has(PYTHON_TOOLS);
        if has_tool || (storage != Storage::Files && schema_file(survey).is_some()) {
            draft.warn(format!(
                "{file} suggests that the project has migrations, but their command is not clear, so nothing creates \
                 the tables: unless the application migrates when it starts, add `release: COMMAND` to a Procfile"
            ));
        }
        return;
    }

    let command = match (script, tool) {
        (_, None) if storage == Storage::Files => return,
        (Some((name, _)), _) => {
            Command::new(draft.with_package_manager(&format!("npm run {}", quoted(name))), "package.json")
        }
        (None, Some((used, Migration { command, .. }))) => {
            Command::new(draft.with_package_manager(&used.command(command)), &used.file)
        }
        (None, None) => return add_schema(survey, storage, draft),
    };

    let needs_release_command = |name: &str| ["Django", "Active Record", "Laravel"].contains(&name);
    let is_left_to_image = draft.is_image() && tool.is_none_or(|(used, _)| !needs_release_command(used.framework.name));
    // The tables there may belong to another application, or to production while this is a preview.
    if storage == Storage::Elsewhere {
        draft.notice(format!(
            "{}: the database is not this cluster's, so migrations run only if a Procfile has the line `release: {}`",
            command.reason, command.text
        ));
    } else if may_migrate(survey, draft) || is_left_to_image {
        draft.notice(describe_manual_migration(survey, &package, &command));
    } else {
        draft.release_commands.push(with_push_check(command, script.map(|(_, text)| text)));
    }
}

/// Makes a command fail if it runs `drizzle-kit push`, itself or in its `script`, and the schema was not applied.
fn with_push_check(command: Command, script: Option<&str>) -> Command {
    if !script.unwrap_or(&command.text).contains("drizzle-kit push") {
        return command;
    }

    let text = format!(r#"log=$(mktemp); {} 2>&1 | tee "$log"; {CHECK_PUSH}"#, command.text);
    Command::script(text, &command.reason, "`drizzle-kit push` runs before each release, and must apply the schema")
}

/// A file that shows that the project has migrations, for any tool and in any directory.
fn find_migrations<'a>(survey: &'a Survey<'_>) -> Option<&'a str> {
    let migration = pattern!(
        r"(?i)(^|/)((\w+[_-])?migrations?|migrate|alembic)/.+\.(sql|py|[cm]?[jt]s|json)$|(^|/)(alembic\.ini|drizzle/.+\.sql|meta/_journal\.json|migration\.sql)$"
    );
    let file = survey.source.paths.iter().find(|path| migration.is_match(path) && !members::is_aside(path));
    file.or_else(|| Some(&survey.packages.get(PYTHON_TOOLS)?.file)).map(String::as_str)
}

/// The advice to migrate an image's database with a one-off command, and the step that this needs first.
fn describe_manual_migration(survey: &Survey<'_>, package: &Value, command: &Command) -> String {
    let Command { reason, text, .. } = command;
    let missing = missing_tools(survey, package, text);
    if missing.is_empty() {
        return format!("{reason}: unless the image migrates its database itself, run `pm run APP -- {text}`");
    }

    format!(
        "{reason}: the image seems to leave out `devDependencies`, so it lacks `{}` for migrations. Unless it migrates \
         its database itself, install that in the image, deploy again, and run `pm run APP -- {text}`",
        missing.join("`, `")
    )
}

/// The packages for development that a command needs, if the Dockerfile leaves such packages out of the image.
fn missing_tools<'a>(survey: &Survey<'_>, package: &'a Value, command: &str) -> Vec<&'a str> {
    let omits_tools = pattern!(r"(?m)--omit[= ]dev|--only[= ]prod|--prod(uction)?(=true)?(\s|$)|\.next/standalone");
    if !omits_tools.is_match(&dockerfile::built_text(survey.source)) {
        return Vec::new();
    }

    let words = node::script_words(package, vec![command]);
    let is_called = |name: &str| {
        words.contains(name)
            || PACKAGES_BY_PROGRAM.iter().any(|(program, owner)| *owner == name && words.contains(*program))
    };
    let is_installed = |name: &str| keys(package, "dependencies").any(|dependency| dependency == name);
    keys(package, "devDependencies").filter(|name| is_called(name) && !is_installed(name)).collect()
}

/// True if a compose file says how the image starts, and its entrypoint may run the migrations.
fn may_migrate(survey: &Survey<'_>, draft: &Draft) -> bool {
    draft.variables_without_value.is_some() && dockerfile::built_text(survey.source).contains("ENTRYPOINT")
}

/// The commands of the processes, with the scripts and shell files that they call.
fn start_commands(survey: &Survey<'_>, package: &Value, draft: &Draft) -> Vec<String> {
    let mut commands: Vec<String> = draft
        .processes
        .iter()
        .filter_map(|process| match &process.program {
            Program::Shell(command) => Some(command.clone()),
            Program::Image(_) => Some(dockerfile::built_text(survey.source)),
            Program::Files(_) | Program::Pages(_) => None,
        })
        .collect();

    let called = if draft.is_image() {
        scripts::of_image(survey.source)
    } else {
        scripts::called_by(survey.source, &commands.join("\n"))
    };

    let words = node::script_words(package, commands.iter().map(String::as_str).collect());
    let scripts = words
        .iter()
        .flat_map(|word| ["", "pre", "post"].map(|prefix| node::script(package, &format!("{prefix}{word}"))));
    let is_called = |path: &&String| {
        pattern!(r"\.sh$|entrypoint$|/start$").is_match(path)
            && path.rsplit('/').next().is_some_and(|name| words.contains(name))
    };
    let files = survey.source.paths.iter().filter(is_called).filter_map(|path| survey.source.text(path));
    commands.extend(scripts.flatten().map(str::to_owned).chain(files));
    commands.extend(called.into_iter().flat_map(|script| script.lines).map(|line| line.text));

    commands
        .iter()
        .flat_map(|text| text.lines())
        .filter(|line| !line.trim_start().starts_with('#'))
        .map(str::to_owned)
        .collect()
}

/// Creates the tables of a project without migrations, or names the command that does.
fn add_schema(survey: &Survey<'_>, storage: Storage, draft: &mut Draft) {
    let Storage::Service(plugin) = storage else {
        return;
    };
    let Some(file) = schema_file(survey) else {
        return;
    };

    let path = quoted(&format!("./{file}"));
    let is_sql = file.ends_with(".sql");
    let text = survey.source.text(file).unwrap_or_default();
    let needs_shell = is_sql && pattern!(r"(?im)^\\|create database|from stdin|owner to").is_match(&text);
    // Everyone who can read the project knows the passwords of such accounts.
    let has_accounts =
        pattern!(r"(?i)bcrypt|argon|insert into \W?\w*(user|admin|account)|(user|admin)s?\.\w*create").is_match(&text);
    if plugin == POSTGRES && survey.packages.has("pg") && !needs_shell && !has_accounts && !draft.is_image() {
        let summary = "it creates the tables if the database has none";
        return draft.release_commands.push(Command::script(format!("{RUN_IF_NO_TABLES} {path}"), file, summary));
    }

    let suggested = draft.databases.iter().find(|database| database.plugin == plugin).map(|database| &database.name);
    let command = match survey.existing.services.get(plugin).or(suggested) {
        Some(service) if is_sql => format!("pm service import APP {service} < {path}"),
        _ => format!("pm run APP -- node {path}"),
    };
    draft.warn(format!("{file} creates the tables, but nothing runs it: if the database is empty, run `{command}`"));
}

/// The one script or SQL file with a project's tables, unless the application creates them itself.
fn schema_file<'a>(survey: &'a Survey<'_>) -> Option<&'a str> {
    let creates = pattern!(r"(?i)create table|\.sql['\x22]|\.sync\(|synchronize|create_all");
    let mut scripts = survey.code.0.iter().filter(|file| creates.is_match(&file.text));
    let Some(script) = scripts.next() else {
        let has_tables =
            |path: &&String| path.ends_with(".sql") && creates.is_match(&survey.source.text(path).unwrap_or_default());
        let mut files = survey.source.paths.iter().filter(has_tables);
        let first = files.next()?;
        return files.next().is_none().then_some(first.as_str());
    };

    let name = capture(
        pattern!(r"(?i)(?:^|/)([\w-]*(?:seed|populate|init|setup|create|schema)[\w-]*)\.[cm]?js$"),
        &script.path,
    )?;
    let import = compile(&format!(r#"/{name}(\.[cm]?js)?['"]"#));
    (scripts.next().is_none() && survey.code.find(&import).is_none()).then_some(&script.path)
}
