//! Elixir: compiles with Mix, and runs Phoenix or the project's own application.

use common::pattern::{capture, pattern};

use crate::draft::{Draft, Program, generate_secret};
use crate::evidence::frameworks::SECRET_LENGTH;
use crate::languages::version::{declared, toolchain};
use crate::source::Source;

const MIX_FILE: &str = "mix.exs";

/// Adds an Elixir project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some(text) = source.text(MIX_FILE) else {
        return false;
    };

    let range = capture(pattern!(r#"\belixir: *"([^"]+)""#), &text)
        .map(|range| (range.replace(" or ", " || ").replace(" and ", " "), MIX_FILE));
    let declared = declared::first(source, "elixir", &[]).or(range);
    if !toolchain::add(source, draft, "elixir", declared, MIX_FILE) {
        draft.require("mix", "apt install elixir erlang-dev", MIX_FILE);
    }

    draft.set("MIX_ENV", "prod");
    if source.has("mix.lock") {
        draft.prepare("mix local.hex --force && mix local.rebar --force && mix deps.get --only prod", "mix.lock");
    }
    draft.prepare("mix compile", MIX_FILE);
    if text.contains("\"assets.deploy\"") {
        draft.prepare("mix assets.deploy", MIX_FILE);
    }

    let task = if text.contains("{:phoenix,") {
        generate_secret(source.existing, "SECRET_KEY_BASE", SECRET_LENGTH, MIX_FILE, draft);
        draft.set("PHX_HOST", "${{app.hostname}}");
        "phx.server"
    } else {
        "run --no-halt"
    };
    let command = format!("mix {task} --no-compile --no-deps-check");
    draft.serve(Program::Shell(command), MIX_FILE);
    true
}
