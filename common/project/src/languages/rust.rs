//! Rust: builds the programs of a package into `bin`.

use common::launch::quoted;

use crate::draft::{Draft, Program};
use crate::formats::toml::toml_text;
use crate::languages::version::{declared, toolchain};
use crate::source::Source;

const CARGO_FILE: &str = "Cargo.toml";
const TOOLCHAIN_FILES: [&str; 2] = ["rust-toolchain.toml", "rust-toolchain"];

/// The program that a `Cargo.toml` runs by default; none if it has no package.
fn detect_program(text: &str) -> Option<String> {
    let package = toml_text(text, &["package", "name"])?;
    toml_text(text, &["package", "default-run"]).or_else(|| toml_text(text, &["bin", "name"])).or(Some(package))
}

/// Adds a Rust project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some(text) = source.text(CARGO_FILE) else {
        return false;
    };
    let Some(program) = detect_program(&text) else {
        draft.refuse(format!(
            "{CARGO_FILE} has no `[package]`: for a workspace, write a manifest that runs `cargo build --release`"
        ));
        return true;
    };

    let channel = TOOLCHAIN_FILES.into_iter().find_map(|file| {
        let channel = toml_text(&source.text(file)?, &["toolchain", "channel"])?;
        Some((channel, file))
    });
    let declared = channel.or_else(|| declared::first(source, "rust", &["rust-toolchain"]));
    if !toolchain::add(source, draft, "rust", declared, CARGO_FILE) {
        draft.require("cargo", "apt install cargo", CARGO_FILE);
    }

    let locked = if source.has("Cargo.lock") { " --locked" } else { "" };
    let build = format!(
        "CARGO_HOME=$XDG_CACHE_HOME/cargo cargo install{locked} --path . --root . --target-dir $XDG_CACHE_HOME/target"
    );
    draft.prepare(build, CARGO_FILE);

    if draft.needs_server() {
        draft.serve(Program::Shell(quoted(&format!("bin/{program}"))), CARGO_FILE);
    } else {
        // A Procfile names the programs in `target/release`.
        draft.arrange("mkdir -p target && ln -sfn ../bin target/release", CARGO_FILE);
    }
    true
}
