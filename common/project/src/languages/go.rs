//! Go: builds the programs into `bin`.

use common::manifest::runtime;

use crate::Source;
use crate::languages::version::VersionSource;
use crate::plan::draft::{Draft, Program};
use crate::plan::rules::Rule;

const FILE: &str = "go.mod";
/// `go.mod` names the oldest version that is sufficient, so the newest one is used.
const VERSION: VersionSource = VersionSource {
    plugin: runtime::GO,
    files: &[".go-version"],
    numbers: 2,
};
/// From this version on, Go downloads a newer one if a module needs that.
const AUTO_TOOLCHAIN_SINCE: &str = "1.21";
/// The usual names of the server in a project with several programs.
const SERVERS: [&str; 4] = ["web", "server", "api", "app"];

/// Adds a Go project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let module = source.text(FILE);
    let reason = if module.is_some() { FILE } else { "main.go" };
    if !source.has(reason) {
        return false;
    }
    let min_version = module
        .iter()
        .flat_map(|text| text.lines())
        .find_map(|line| line.strip_prefix("go "));
    let range = min_version.map(|min_version| {
        (
            format!(">={} || >={AUTO_TOOLCHAIN_SINCE}", min_version.trim()),
            FILE,
        )
    });
    draft.language = Some(VERSION.language(source, draft, range, reason));
    if source.follows(Rule::Assets) {
        crate::languages::node::add_assets(source, draft);
    }
    let Some(module) = module else {
        draft.prepare("mkdir -p bin && go build -o bin/main *.go", reason);
        draft.serve(Program::Shell("bin/main".to_owned()), reason);
        return true;
    };
    // The same as `go install`, but into the application's own directory.
    draft.prepare("GOBIN=\"$PWD/bin\" go install ./...", reason);
    let programs = source.paths.iter().filter(|path| {
        path.ends_with(".go") && (source.read)(path).is_some_and(|text| is_program(&text))
    });
    let directories: Vec<&str> = programs.map(|path| directory(path)).collect();
    let name = if directories.contains(&"") {
        module_name(&module)
    } else {
        let mut names: Vec<&str> = directories.iter().map(|path| last(path)).collect();
        names.dedup();
        let server = SERVERS.iter().find(|name| names.contains(name));
        match (server, names.as_slice()) {
            (Some(server), _) => Some(*server),
            (None, [only]) => Some(*only),
            (None, _) => None,
        }
    };
    if let Some(name) = name {
        draft.serve(Program::Shell(format!("bin/{name}")), reason);
    }
    true
}

fn is_program(text: &str) -> bool {
    text.lines().any(|line| line.trim() == "package main")
}

fn directory(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(directory, _)| directory)
}

fn last(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The name that `go install` gives to the program of a module: the last part of its path that is not a version.
fn module_name(module: &str) -> Option<&str> {
    let mut lines = module.lines();
    let path = lines.find_map(|line| line.trim().strip_prefix("module "))?;
    let path = path.split("//").next()?.trim().trim_matches('"');
    let is_version = |part: &str| {
        let number = part.strip_prefix('v').unwrap_or_default();
        !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
    };
    path.rsplit('/').find(|part| !is_version(part))
}
