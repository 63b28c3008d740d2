//! Deno: its tasks or its program. Without a toolchain, `deno` comes from the npm package of its makers.

use common::manifest::runtime;

use crate::draft::{Draft, Language, Program};
use crate::languages::version::{declared, toolchain};
use crate::source::Source;

const CONFIG_FILES: [&str; 2] = ["deno.json", "deno.jsonc"];
const PROGRAMS: [&str; 4] = ["main.ts", "server.ts", "main.js", "src/main.ts"];

/// The project's program.
#[derive(Clone, Copy)]
struct Entrypoint {
    path: &'static str,
    /// The verb of `deno` that runs it.
    verb: &'static str,
}

fn detect_program(source: &Source<'_>) -> Option<Entrypoint> {
    let path = PROGRAMS.into_iter().find(|path| source.has(path))?;
    match source.text(path) {
        Some(text) if !text.contains("export default") => Some(Entrypoint { path, verb: "run" }),
        Some(_) | None => Some(Entrypoint { path, verb: "serve --port $PORT" }),
    }
}

/// Adds a Deno project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some((file, text)) = source.first_text(&CONFIG_FILES) else {
        return false;
    };

    let program = detect_program(source);
    let declared = declared::first(source, "deno", &[".deno-version", ".dvmrc"]);
    if !toolchain::add(source, draft, "deno", declared, file) {
        draft.language = Some(Language::latest(runtime::NODE, file));
        draft.prepare("npm install --no-save --prefix . deno@2", file);
    }

    // Deno's packages must be part of the version.
    draft.set("DENO_DIR", "/app/.deno");
    let entry = program.map_or_else(String::new, |Entrypoint { path, .. }| format!(" --entrypoint {path}"));
    draft.prepare(format!("deno install{entry}"), file);

    // The file may have comments, so it is not parsed.
    let has_task = |name: &str| text.contains(&format!("\"{name}\":"));
    if has_task("build") {
        draft.prepare("deno task build", file);
    }
    if has_task("start") {
        draft.serve(Program::Shell("deno task start".to_owned()), file);
    } else if let Some(Entrypoint { path, verb }) = program {
        let command = format!("deno {verb} --allow-all {path}");
        draft.serve(Program::Shell(command), path);
    }
    true
}
