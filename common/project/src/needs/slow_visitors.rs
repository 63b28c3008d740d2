//! Protects servers that tie a worker to each request from slow visitors.
//!
//! Such servers are written for a proxy in front of them, which passes on an upload only when it is complete. Other
//! servers can wait for thousands of uploads, and their applications may want to see each part as it arrives.

use std::collections::BTreeSet;

use common::manifest::overrides::BUFFER_UPLOADS_KEY;
use common::pattern::{capture, pattern};
use serde_json::Value;

use crate::draft::{Draft, Keys, Program};
use crate::evidence::dockerfile;
use crate::languages::python::server::{GUNICORN_THREADS, threads_option};
use crate::source::Source;

/// The most scripts that are read for one command. A container has an entry point and perhaps a start script.
const SCRIPTS_MAX: usize = 4;

/// Turns `buffer_uploads` on for the types that need it, and explains the threads that Gunicorn gets.
pub(crate) fn conclude(source: &Source<'_>, draft: &mut Draft) {
    // The services of a whole compose file run as that file declares them.
    if draft.is_whole_compose {
        return;
    }

    let mut conclusions = Vec::new();
    for process in draft.processes.iter_mut().filter(|process| !process.is_worker) {
        let name = &process.name;
        if matches!(&process.program, Program::Shell(command) if command.contains(&threads_option())) {
            let text = format!(
                "Gunicorn has {GUNICORN_THREADS} threads; `pm env set {} GUNICORN_CMD_ARGS=--threads=1` changes that",
                draft.name
            );
            conclusions.push((process.reason.clone(), text));
        }

        if let Some(server) = blocking_server(source, &process.program) {
            let text = format!("the router buffers uploads for `{name}`, because {server} needs a worker for each");
            conclusions.push((process.reason.clone(), text));
            process.keys.insert(BUFFER_UPLOADS_KEY, true.into());
        }
    }

    for (place, text) in conclusions {
        draft.explain(&place, text);
    }
}

/// The name of a program's server, if that ties a worker to each request.
fn blocking_server(source: &Source<'_>, program: &Program) -> Option<&'static str> {
    match program {
        Program::Files(_) => None,
        Program::Pages(_) => Some("PHP"),
        Program::Shell(command) => server_of_command(source, command),
        Program::Image(keys) => server_of_command(source, &image_command(source, keys)).or_else(|| {
            let php_image = pattern!(r"(?im)^FROM\s.*(?:php\S*(?:apache|fpm)|wordpress|frankenphp)");
            (keys.contains_key("build") && php_image.is_match(&dockerfile::built_text(source))).then_some("PHP")
        }),
    }
}

/// The command of a program, followed by the project's shell scripts that it names.
pub(super) fn start_text(source: &Source<'_>, program: &Program) -> String {
    match program {
        Program::Files(_) | Program::Pages(_) => String::new(),
        Program::Shell(command) => with_scripts(source, command),
        Program::Image(keys) => with_scripts(source, &image_command(source, keys)),
    }
}

/// The entry point and the command of an image. Those of a compose file or a platform replace those of the Dockerfile.
fn image_command(source: &Source<'_>, keys: &Keys) -> String {
    let parts = [("entrypoint", "ENTRYPOINT"), ("launch_command", "CMD")].map(|(key, instruction)| {
        match keys.get(key).and_then(Value::as_str) {
            Some(declared) => declared.to_owned(),
            None if keys.contains_key("build") => dockerfile::last_arguments(source, instruction).unwrap_or_default(),
            None => String::new(),
        }
    });
    parts.join(" ")
}

fn server_of_command(source: &Source<'_>, command: &str) -> Option<&'static str> {
    let text = with_scripts(source, command);
    let server = pattern!(r"\b(gunicorn|uwsgi|unicorn|pitchfork|starman|mod_wsgi)(?:\b|_rails)");
    let php = pattern!(r#"\b(?:php-fpm|apache2-foreground\b|frankenphp\b|artisan[ ,"]+serve\b|php[ ,"]+-S\b)"#);

    match capture(server, &text) {
        Some("gunicorn") => (!has_asynchronous_workers(source, &text)).then_some("Gunicorn"),
        Some("uwsgi") => (!pattern!(r"--(?:gevent|async)").is_match(&text)).then_some("uWSGI"),
        Some("unicorn") => Some("Unicorn"),
        Some("pitchfork") => Some("Pitchfork"),
        Some("starman") => Some("Starman"),
        Some(_) => Some("mod_wsgi"),
        None => php.is_match(&text).then_some("PHP"),
    }
}

/// A command, followed by the shell scripts of the project that it names, without their comments.
///
/// Only the names of files are compared, because an image may have a script in any directory.
fn with_scripts(source: &Source<'_>, command: &str) -> String {
    let words: BTreeSet<&str> = command.split([' ', '/', '"', '\'', ';']).collect();
    let scripts = source
        .find(|path| {
            let name = path.rsplit('/').next().unwrap_or(path);
            words.contains(name) && (name.ends_with(".sh") || !name.contains('.'))
        })
        .filter_map(|path| source.text(path))
        .take(SCRIPTS_MAX);

    let mut text = command.to_owned();
    for script in scripts {
        for line in script.lines().filter(|line| !line.trim_start().starts_with('#')) {
            text.extend(["\n", line]);
        }
    }
    text
}

/// True if the command or a configuration file gives Gunicorn workers that handle many requests at once.
fn has_asynchronous_workers(source: &Source<'_>, command: &str) -> bool {
    let worker_class = pattern!(
        r#"(?m)(?:-k|--worker-class|^worker_class)[ =,'"]*\S*(?:uvicorn|gevent|eventlet|tornado|aiohttp|asgi)"#
    );
    let is_configuration = |path: &str| path.contains("gunicorn") && path.ends_with(".py");

    worker_class.is_match(command)
        || source.find(is_configuration).filter_map(|path| source.text(path)).any(|text| worker_class.is_match(&text))
}
