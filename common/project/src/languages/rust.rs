//! Rust: builds the programs of a package into `bin`.

use common::launch::quoted;

use crate::languages::version::{declared, toolchain};
use crate::plan::draft::{Draft, Program};
use crate::{Source, toml_text};

const FILE: &str = "Cargo.toml";
const TOOLCHAIN_FILES: [&str; 2] = ["rust-toolchain.toml", "rust-toolchain"];

/// Adds a Rust project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some(text) = source.text(FILE) else {
        return false;
    };
    let Some(package) = toml_text(&text, &["package", "name"]) else {
        draft.refuse(format!("{FILE} has no `[package]`: for a workspace, write a manifest that runs `cargo build --release`"));
        return true;
    };
    let channel = TOOLCHAIN_FILES.into_iter().find_map(|file| {
        Some((
            toml_text(&source.text(file)?, &["toolchain", "channel"])?,
            file,
        ))
    });
    let declared = channel.or_else(|| declared::first(source, "rust", &["rust-toolchain"]));
    if !toolchain::add(source, draft, "rust", (declared, FILE)) {
        draft.require("cargo", "apt install cargo", FILE);
    }
    let locked = if source.has("Cargo.lock") {
        " --locked"
    } else {
        ""
    };
    let build = format!(
        "CARGO_HOME=$XDG_CACHE_HOME/cargo cargo install{locked} --path . --root . --target-dir $XDG_CACHE_HOME/target"
    );
    draft.prepare(build, FILE);
    if draft.has_no_processes() {
        let named = [&["package", "default-run"], &["bin", "name"]]
            .into_iter()
            .find_map(|keys| toml_text(&text, keys));
        draft.serve(
            Program::Shell(quoted(&format!("bin/{}", named.unwrap_or(package)))),
            FILE,
        );
    } else {
        // A Procfile names them there.
        draft.arrange("mkdir -p target && ln -sfn ../bin target/release", FILE);
    }
    true
}
