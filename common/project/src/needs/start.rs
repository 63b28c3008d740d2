//! Checks how a project starts without its image: the scripts that only the image runs, and servers for development.

use std::collections::BTreeSet;

use common::pattern::{capture, pattern};

use crate::draft::{Draft, Program, WEB};
use crate::evidence::dockerfile;
use crate::evidence::scripts::{self, Script};
use crate::languages::node;
use crate::source::{DetectionError, Source};

/// Warns about the skipped entry point of the Dockerfile.
///
/// # Errors
/// If a new application would start a server for development.
pub(crate) fn check(source: &Source<'_>, draft: &mut Draft) -> Result<(), DetectionError> {
    if draft.is_image() {
        return Ok(());
    }

    let image_scripts = scripts::of_image(source);
    check_development_server(source, &image_scripts, draft)?;
    warn_about_entry_point(source, &image_scripts, draft);
    Ok(())
}

/// Refuses a script of `package.json` that leads to a server for development. It only warns if the application already
/// runs, or if the server depends on a condition.
fn check_development_server(
    source: &Source<'_>,
    image_scripts: &[Script],
    draft: &mut Draft,
) -> Result<(), DetectionError> {
    let is_chosen_by_user = source.existing.start_command.is_some();
    if is_chosen_by_user || draft.has_members {
        return Ok(());
    }
    let web = draft.processes.iter().find(|process| process.name == WEB && process.reason == node::FILE);
    let Some(Program::Shell(command)) = web.map(|process| &process.program) else { return Ok(()) };

    let servers = pattern!(
        r"\b(webpack serve|webpack-dev-server|(?:next|nuxt|nuxi|astro|vite|react-router) dev|react-scripts start|(?:ng|vue-cli-service) serve)\b|(?:^|[&;\x22']|\bnpx|\bexec|=\S+)\s*(vite)\s*(?:$|[&\x22']|--(?:host|port))"
    );
    let called = scripts::called_by(source, command);
    let lines = called.iter().flat_map(|script| &script.lines);
    let starts = lines.filter_map(|line| Some((line.is_conditional, capture(servers, &line.text)?)));
    let Some((is_conditional, server)) = starts.min() else { return Ok(()) };

    let verb = if is_conditional { "may start" } else { "starts" };
    let mut reason = format!(
        "{}: `{command}` {verb} `{server}`, which is a server for development: name the command for production in a \
         Procfile, with a line such as `web: COMMAND`",
        node::FILE
    );
    if !image_scripts.is_empty() {
        reason = format!("{reason}, or run `pm deploy --dockerfile`, whose image runs {}", list_paths(image_scripts));
    }

    let has_release = source.existing.kept.is_some();
    if !is_conditional && !has_release {
        return Err(DetectionError(reason));
    }
    draft.warn(reason);
    Ok(())
}

/// Names the image's start scripts if the plan does not run them, with the Django commands that it lacks.
fn warn_about_entry_point(source: &Source<'_>, image_scripts: &[Script], draft: &mut Draft) {
    let planned = planned_commands(draft);
    let called = scripts::called_by(source, &planned);
    let is_skipped = |script: &&Script| called.iter().all(|other| other.path != script.path);
    let skipped = Vec::from_iter(image_scripts.iter().filter(is_skipped));
    if skipped.is_empty() {
        return;
    }

    let django_commands: BTreeSet<String> = skipped
        .iter()
        .flat_map(|script| &script.lines)
        .filter_map(|line| capture(pattern!(r"\b(manage\.py \w+)"), &line.text))
        .filter(|command| !planned.contains(*command))
        .map(|command| format!("`{command}`"))
        .collect();
    let examples = if django_commands.is_empty() {
        String::new()
    } else {
        format!(", such as {}", Vec::from_iter(django_commands).join(", "))
    };

    draft.warn(format!(
        "the image of {} runs {} when it starts, but this plan does not. Steps that set up settings or data may \
         be missing{examples}: add them to a Procfile, or run `pm deploy --dockerfile`",
        dockerfile::built_file(source),
        list_paths(skipped)
    ));
}

/// The commands of the build, the release and the processes, each on its own line.
fn planned_commands(draft: &Draft) -> String {
    let startup = draft.processes.iter().flat_map(|process| &process.startup);
    let steps = draft.prepare.iter().chain(&draft.release_commands).chain(startup);
    // A build may only copy a script, or make it executable.
    let steps = steps.map(|command| command.text.as_str()).filter(|text| !pattern!(r"\b(chmod|cp) ").is_match(text));
    let programs = draft.processes.iter().filter_map(|process| match &process.program {
        Program::Shell(command) => Some(command.as_str()),
        Program::Image(_) | Program::Files(_) | Program::Pages(_) => None,
    });

    Vec::from_iter(programs.chain(steps)).join("\n")
}

fn list_paths<'a>(scripts: impl IntoIterator<Item = &'a Script>) -> String {
    Vec::from_iter(scripts.into_iter().map(|script| script.path.as_str())).join(" and ")
}
