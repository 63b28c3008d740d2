//! Go: builds the programs into `bin`.

use common::manifest::runtime;

use crate::draft::{Draft, Program};
use crate::languages::node;
use crate::languages::version::VersionSource;
use crate::source::Source;

const MODULE_FILE: &str = "go.mod";
/// `go.mod` names the oldest version that is sufficient, so the newest version is used.
const VERSION_SOURCE: VersionSource = VersionSource { plugin: runtime::GO, files: &[".go-version"], numbers: 2 };
/// From this version on, Go downloads a newer version if a module needs that.
const AUTO_TOOLCHAIN_SINCE: &str = "1.21";
/// The usual names of the server in a project with several programs.
const SERVER_NAMES: [&str; 4] = ["web", "server", "api", "app"];

/// The facts about a Go project.
struct Facts {
    /// `go.mod`, or the program of a project without a module.
    file: &'static str,
    min_version: Option<String>,
    /// The name of the program that serves requests.
    server: Option<String>,
}

fn detect(source: &Source<'_>) -> Option<Facts> {
    let Some(module) = source.text(MODULE_FILE) else {
        return source.has("main.go").then(|| Facts {
            file: "main.go",
            min_version: None,
            server: Some("main".to_owned()),
        });
    };

    let min_version = module.lines().find_map(|line| line.strip_prefix("go "));
    Some(Facts {
        file: MODULE_FILE,
        min_version: min_version.map(|version| version.trim().to_owned()),
        server: server(source, &module).map(str::to_owned),
    })
}

/// Adds a Go project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some(facts) = detect(source) else {
        return false;
    };

    let range = facts.min_version.map(|oldest| (format!(">={oldest} || >={AUTO_TOOLCHAIN_SINCE}"), MODULE_FILE));
    draft.language = Some(VERSION_SOURCE.language(source, draft, range, facts.file));
    node::add_assets(source, draft);

    let build = match facts.file {
        MODULE_FILE => "GOBIN=\"$PWD/bin\" go install ./...",
        _ => "mkdir -p bin && go build -o bin/main *.go",
    };
    draft.prepare(build, facts.file);
    if let Some(name) = facts.server {
        draft.serve(Program::Shell(format!("bin/{name}")), facts.file);
    }
    true
}

/// The program at the top of a module, or else its only program, or else the program with a server's name.
fn server<'a>(source: &Source<'a>, module: &'a str) -> Option<&'a str> {
    let programs = source
        .paths
        .iter()
        .filter(|path| path.ends_with(".go") && (source.read)(path).is_some_and(|text| is_program(&text)));
    let mut directories = Vec::from_iter(programs.map(|path| path.rsplit('/').nth(1)));
    directories.dedup();

    match directories.as_slice() {
        several if several.contains(&None) => module_name(module),
        [only] => *only,
        several => SERVER_NAMES.into_iter().find(|name| several.contains(&Some(name))),
    }
}

fn is_program(text: &str) -> bool {
    text.lines().any(|line| line.trim() == "package main")
}

/// The name that `go install` gives to the program of a module: the last part of its path that is not a version.
fn module_name(module: &str) -> Option<&str> {
    let path = module.lines().find_map(|line| line.trim().strip_prefix("module "))?;
    let path = path.split("//").next()?.trim().trim_matches('"');
    let is_version = |part: &str| {
        let number = part.strip_prefix('v').unwrap_or_default();
        !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
    };
    path.rsplit('/').find(|part| !is_version(part))
}
