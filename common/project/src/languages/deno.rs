//! Deno: its tasks or its program. Without a toolchain, `deno` comes from the npm package of its makers.

use common::manifest::runtime;

use crate::Source;
use crate::languages::version::{declared, toolchain};
use crate::plan::draft::{Draft, Language, Program};

const FILES: [&str; 2] = ["deno.json", "deno.jsonc"];
const PROGRAMS: [&str; 4] = ["main.ts", "server.ts", "main.js", "src/main.ts"];

/// Adds a Deno project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some((file, text)) = FILES
        .iter()
        .find_map(|file| Some((*file, source.text(file)?)))
    else {
        return false;
    };
    let declared = declared::first(source, "deno", &[".deno-version", ".dvmrc"]);
    if !toolchain::add(source, draft, "deno", (declared, file)) {
        draft.language = Some(Language::latest(runtime::NODE, file));
        draft.prepare("npm install --no-save --prefix . deno@2", file);
    }
    // Its packages must be part of the version.
    draft.set("DENO_DIR", "/app/.deno");
    let program = PROGRAMS.iter().find(|program| source.has(program));
    let entry = program
        .map(|program| format!(" --entrypoint {program}"))
        .unwrap_or_default();
    draft.prepare(format!("deno install{entry}"), file);
    // The file may have comments, so it is not parsed.
    let has_task = |name: &str| text.contains(&format!("\"{name}\":"));
    if has_task("build") {
        draft.prepare("deno task build", file);
    }
    if has_task("start") {
        draft.serve(Program::Shell("deno task start".to_owned()), file);
    } else if let Some(program) = program {
        let has_own_server = source
            .text(program)
            .is_some_and(|text| !text.contains("export default"));
        let verb = if has_own_server {
            "run"
        } else {
            "serve --port $PORT"
        };
        draft.serve(
            Program::Shell(format!("deno {verb} --allow-all {program}")),
            program,
        );
    }
    true
}
