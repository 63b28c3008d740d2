//! The rules of this code that no compiler checks: who imports whom, what stays pure, how files
//! begin.
//!
//! It reads `cargo metadata` and the sources, and builds nothing. A rule that fails here is either
//! broken by the change, or changed on purpose together with the README.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

/// Which crate may import which of ours, in its code and in its tests. All tests may import `testing`.
///
/// `integration` boots the roles in its own process, and a heart and a router are given a client.
const EDGES: &[(&str, &[&str])] = &[
    ("common", &[]),
    ("host", &[]),
    ("version", &[]),
    ("testing", &["host"]),
    ("workspace-features", &["agent", "project", "service-tools", "testing"]),
    ("smoke", &["integration"]),
    ("logs", &["common", "host"]),
    ("package", &["common", "host"]),
    ("project", &["common"]),
    // Only the tests of the core can import the views: Cargo refuses any other cycle.
    ("pacemaker-core", &["common", "pacemaker-views"]),
    ("pacemaker-views", &["common", "pacemaker-core"]),
    ("pacemaker-raft", &["common", "host", "node", "pacemaker-core"]),
    ("node", &["common", "host"]),
    ("pacemaker-client", &["common", "host", "node"]),
    ("pacemaker-console", &["common", "host", "node", "pacemaker-client"]),
    (
        "pacemaker",
        &[
            "common",
            "host",
            "logs",
            "node",
            "pacemaker-client",
            "pacemaker-console",
            "pacemaker-core",
            "pacemaker-raft",
            "pacemaker-views",
        ],
    ),
    ("heart", &["common", "host", "logs", "package", "node", "pacemaker-client", "static-site"]),
    ("service-tools", &["common", "host"]),
    ("static-site", &["common", "host", "package"]),
    ("router", &["common", "host", "logs", "node", "pacemaker-client"]),
    ("agent", &["common", "heart", "host", "pacemaker", "node", "pacemaker-client", "router", "version"]),
    ("client", &["common", "host", "node", "package", "pacemaker-client", "project", "version"]),
    (
        "paasmaker",
        &[
            "agent",
            "client",
            "common",
            "heart",
            "host",
            "pacemaker",
            "node",
            "pacemaker-client",
            "service-tools",
            "static-site",
        ],
    ),
    ("integration", &["common", "heart", "host", "pacemaker", "node", "pacemaker-client", "router", "testing"]),
];

/// The crates that decide: no clock, no randomness, no IO, no async.
const PURE: [&str; 4] = ["common", "pacemaker-core", "pacemaker-views", "project"];

/// The crates whose subjects form layers: a whole folder counts as one module, and no method hides a call.
const LAYERED: [&str; 2] = ["pacemaker/core/src/", "pacemaker/views/src/"];

/// The modules of `common/project`, from the bottom up. The header of its `lib.rs` draws them.
const PROJECT_LAYERS: [&str; 13] = [
    "source",
    "formats",
    "evidence",
    "draft",
    "languages",
    "needs",
    "workspaces",
    "containers",
    "platforms",
    "built_image",
    "manifest",
    "pins",
    "route",
];

/// A type with more methods has become a place for everything.
const METHODS_MAX: usize = 100;

/// The crates that a pure crate may list only for its tests. Each entry also covers the names that begin with it.
const IMPURE: [&str; 22] = [
    "async-",
    "axum",
    "chrono",
    "coarsetime",
    "crossbeam",
    "fastrand",
    "futures",
    "getrandom",
    "hyper",
    "libc",
    "mio",
    "nix",
    "openraft",
    "quanta",
    "rand",
    "reqwest",
    "rustix",
    "socket2",
    "tempfile",
    "time",
    "tokio",
    "tracing",
];

/// External crates that only a few of our crates may use, each with those crates.
const CONFINED: [(&str, &[&str]); 6] = [
    ("clap", &["client", "paasmaker", "service-tools"]),
    ("clap_complete", &["client"]),
    ("clap_mangen", &["client"]),
    ("anyhow", &["agent", "integration", "smoke"]),
    ("openraft", &["pacemaker-raft"]),
    ("openraft-rt", &["pacemaker-raft"]),
];

/// Files that may name axum, in addition to files whose path contains `http`: the API of a role, and the files where a
/// role assembles its routes.
const COMPOSING: [&str; 4] = ["api.rs", "lib.rs", "role.rs", "start.rs"];

/// Folders of the router that have code of their own, but whose modules still count one by one.
const ROUTER_FOLDERS: [&str; 5] = ["connections", "http", "statistics", "table", "upstream"];

/// Folders in which some modules still import each other. Take a folder out when it has no cycle, and add none.
const FOLDERS_WITH_CYCLES: &[&str] = &["pacemaker/raft/src/simulation"];

fn root() -> PathBuf {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).canonicalize().unwrap()
}

/// What `cargo metadata` says about the crates of this workspace.
#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// `dev` or `build`, or `None` for an ordinary dependency.
    kind: Option<String>,
}

fn packages() -> Vec<Package> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .current_dir(root())
        .output()
        .unwrap();
    let metadata: Metadata = serde_json::from_slice(&output.stdout).unwrap();
    metadata.packages
}

fn names(package: &Package, is_wanted: impl Fn(&Dependency) -> bool) -> BTreeSet<String> {
    package
        .dependencies
        .iter()
        .filter(|dependency| is_wanted(dependency))
        .map(|dependency| dependency.name.clone())
        .collect()
}

/// A source file, with its path from the root of the repository.
struct Source {
    path: String,
    text: String,
}

impl Source {
    /// True if the code uses the crate `name`. A mere mention in a string or a comment does not count.
    fn uses(&self, name: &str) -> bool {
        let path = format!("{name}::");
        let is_part = |character: char| character.is_alphanumeric() || character == '_';
        self.text.lines().map(str::trim_start).filter(|line| !line.starts_with("//")).any(|line| {
            line.strip_prefix("use ").is_some_and(|used| used.split(|c| !is_part(c)).next() == Some(name))
                || line.match_indices(&path).any(|(start, _)| !line.get(..start).unwrap().ends_with(is_part))
        })
    }

    /// The text of the file without comments and tests.
    fn code(&self) -> String {
        let code = self.text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        code.replace("#[cfg(test)]\nuse ", "// ")
            .split_inclusive('\n')
            .filter(|line| !line.trim_start().starts_with("//"))
            .collect()
    }

    /// The types that the file adds methods to, each with the number of those methods. Traits do not count.
    fn methods(&self) -> BTreeMap<String, usize> {
        let mut methods = BTreeMap::new();
        let code = self.code();
        for block in code.split("\nimpl").skip(1) {
            let (head, rest) = block.split_once('{').unwrap();
            if head.contains(" for ") {
                continue;
            }

            let without_parameters = if head.starts_with('<') { head.split_once("> ").unwrap().1 } else { head };
            let name = without_parameters.trim().split(['<', '\n']).next().unwrap();
            let body = rest.split("\n}").next().unwrap();
            *methods.entry(name.to_owned()).or_default() += body.matches(" fn ").count();
        }
        methods
    }

    /// True if the file defines a struct or an enum with this name.
    fn defines(&self, name: &str) -> bool {
        let code = self.code();
        let words: Vec<&str> = code.split(|letter: char| !letter.is_alphanumeric()).collect();
        words.windows(2).any(|pair| pair == ["struct", name] || pair == ["enum", name])
    }

    /// True for the file of a module, and for the files in its folder.
    fn is_part_of(&self, module: &Self) -> bool {
        self.path == module.path || Path::new(&self.path).starts_with(module.path.trim_end_matches(".rs"))
    }

    fn file_name(&self) -> &str {
        self.path.rsplit('/').next().unwrap()
    }
}

/// Every Rust file of every crate.
fn sources() -> Vec<Source> {
    let root = root();
    let mut files = BTreeSet::new();
    for package in packages() {
        let directory = package.manifest_path.parent().unwrap();
        for part in ["src", "tests", "examples", "benches", "build.rs"] {
            collect(&directory.join(part), &mut files);
        }
    }

    files
        .into_iter()
        .map(|file| Source {
            path: file.strip_prefix(&root).unwrap().to_str().unwrap().to_owned(),
            text: fs::read_to_string(&file).unwrap(),
        })
        .collect()
}

fn collect(path: &Path, files: &mut BTreeSet<PathBuf>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            collect(&entry.unwrap().path(), files);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") && path.exists() {
        files.insert(path.to_owned());
    }
}

/// The paths of the files that break a rule.
fn violations(sources: &[Source], violates: impl Fn(&Source) -> bool) -> Vec<&str> {
    sources.iter().filter(|source| violates(source)).map(|source| source.path.as_str()).collect()
}

/// True if the pacemaker uses the crate `word`. Otherwise, a rule about that crate would pass without checking
/// anything.
fn found_in_pacemaker(sources: &[Source], word: &str) -> bool {
    sources.iter().any(|source| source.path.starts_with("pacemaker/") && source.uses(word))
}

/// The module of a path such as `proxy/backends.rs` or `http::headers::Names`.
fn module<'a>(mut path: impl Iterator<Item = &'a str>, folders: &[&str]) -> String {
    let first = path.next().unwrap_or_default();
    let is_module = |name: &&str| name.starts_with(char::is_lowercase);
    match path.next().filter(is_module) {
        Some(second) if folders.contains(&first) => format!("{first}::{second}"),
        _ => first.to_owned(),
    }
}

/// The modules below `directory` that only list submodules. Those submodules count individually.
fn folders<'a>(sources: &'a [Source], directory: &str) -> Vec<&'a str> {
    let is_list = |source: &&Source| {
        source.text.lines().all(|line| line.is_empty() || line.starts_with("//") || line.contains("mod "))
    };
    sources
        .iter()
        .filter(is_list)
        .filter_map(|source| source.path.strip_prefix(directory)?.strip_suffix(".rs"))
        .collect()
}

/// The paths with `crate::` or `super::` in the code of the module `here`, from the root of the crate.
fn paths<'a>(code: &'a str, here: &[&'a str]) -> Vec<Vec<&'a str>> {
    let is_path = |letter: char| letter.is_alphanumeric() || "_:".contains(letter);
    let mut resolved_paths = Vec::new();
    let starts = code.match_indices("crate::").chain(code.match_indices("super::"));
    for (before, text) in starts.map(|(start, _)| code.split_at(start)) {
        if before.ends_with(is_path) {
            continue;
        }

        let (path, rest) = text.split_at(text.find(|letter| !is_path(letter)).unwrap());
        let list = rest.strip_prefix('{').and_then(|rest| rest.split('}').next());
        for item in list.unwrap_or_default().split(',') {
            let mut resolved = here.to_vec();
            for part in path.split("::").chain(item.trim().split("::")) {
                match part {
                    "crate" => resolved.clear(),
                    "super" => {
                        resolved.pop();
                    }
                    "" | "self" => {}
                    name => resolved.push(name),
                }
            }
            resolved_paths.push(resolved);
        }
    }
    resolved_paths
}

/// The modules that each module below `directory` names. All of a module's files count as one, without their tests.
/// A module may use its own folder.
fn imports(sources: &[Source], directory: &str, folders: &[&str]) -> BTreeMap<String, BTreeSet<String>> {
    let mut imports = BTreeMap::<String, BTreeSet<String>>::new();
    for source in sources {
        let Some(path) = source.path.strip_prefix(directory) else {
            continue;
        };
        if path == "lib.rs" || path.ends_with("tests.rs") {
            continue;
        }

        let here: Vec<&str> = path.trim_end_matches(".rs").split('/').collect();
        let importer = module(here.iter().copied(), folders);
        let code = source.code();
        let imported = paths(&code, &here).into_iter().map(|path| module(path.into_iter(), folders));
        imports
            .entry(importer.clone())
            .or_default()
            .extend(imported.filter(|name| *name != importer && name != here[0]));
    }
    imports
}

/// Drops the modules that import none of the others, or are imported by none, until only cycles are left.
fn keep_cycles(graph: &mut BTreeMap<String, BTreeSet<String>>) {
    let mut before = 0;
    while before != graph.len() {
        before = graph.len();
        let modules: BTreeSet<String> = graph.keys().cloned().collect();
        let imported: BTreeSet<String> = graph.values().flatten().cloned().collect();
        graph.retain(|module, imports| {
            imports.retain(|import| modules.contains(import));
            imported.contains(module) && !imports.is_empty()
        });
    }
}

/// For each folder below `directory`, the imports between its modules.
fn imports_inside_folders(sources: &[Source], directory: &str) -> BTreeMap<String, BTreeMap<String, BTreeSet<String>>> {
    let mut folders = BTreeMap::<String, BTreeMap<String, BTreeSet<String>>>::new();
    for source in sources.iter().filter(|source| !source.path.ends_with("tests.rs")) {
        let Some(path) = source.path.strip_prefix(directory) else {
            continue;
        };
        let here: Vec<&str> = path.trim_end_matches(".rs").split('/').collect();
        let code = source.code();
        for target in paths(&code, &here) {
            let depth = here.iter().zip(&target).position(|(here_part, target_part)| here_part != target_part);
            if let Some(depth @ 1..) = depth {
                let folder = folders.entry(format!("{directory}{}", here[..depth].join("/"))).or_default();
                folder.entry(here[depth].to_owned()).or_default().insert(target[depth].to_owned());
            }
        }
    }
    folders
}

const NONE: [&str; 0] = [];

#[test]
fn crates_use_only_allowed_dependencies() {
    let ours: BTreeSet<String> = EDGES.iter().map(|(name, _)| (*name).to_owned()).collect();

    for package in packages() {
        let name = package.name.as_str();
        let (_, allowed) = EDGES
            .iter()
            .find(|(crate_name, _)| *crate_name == name)
            .unwrap_or_else(|| panic!("the crate {name} is not in the list of edges"));
        let imported = names(&package, |dependency| dependency.name != "testing" || dependency.kind.is_none());
        let refused: Vec<&String> =
            imported.intersection(&ours).filter(|imported| !allowed.contains(&imported.as_str())).collect();
        assert!(refused.is_empty(), "{name} must not import {refused:?}");
    }
}

/// A9
#[test]
fn client_depends_on_no_role_even_indirectly() {
    let packages = packages();
    let mut reached = BTreeSet::new();
    let mut pending = vec!["client".to_owned()];

    while let Some(name) = pending.pop() {
        if let Some(package) = packages.iter().find(|package| package.name == name)
            && reached.insert(name)
        {
            pending.extend(names(package, |dependency| dependency.kind.is_none()));
        }
    }

    assert_eq!(Vec::from_iter(reached).join(" "), "client common host node pacemaker-client package project version");
}

#[test]
fn only_the_listed_files_choose_code_by_the_system() {
    let sources = sources();

    let files = violations(&sources, |source| source.path.contains("/src/") && source.code().contains("target_os"));

    assert_eq!(
        files,
        [
            "cli/client/src/system.rs",
            "cli/src/main.rs",
            "common/client/src/lib.rs",
            "common/client/src/transport/http.rs",
            "common/client/src/transport/uploads.rs",
            "common/client/src/transport.rs",
            "common/host/src/lib.rs",
            "common/node/src/lib.rs",
            "common/node/src/liveness.rs",
            "common/package/src/lib.rs",
            "common/package/src/parts.rs",
        ]
    );
}

#[test]
fn pure_crates_list_no_runtime_no_clock_and_no_randomness() {
    let packages = packages();

    for name in PURE {
        let package = packages.iter().find(|package| package.name == name).unwrap();
        let listed = names(package, |dependency| dependency.kind.as_deref() != Some("dev"));
        let impure: Vec<&String> =
            listed.iter().filter(|listed| IMPURE.iter().any(|impure| listed.starts_with(impure))).collect();
        assert!(impure.is_empty(), "{name} must not list {impure:?}");
    }
}

#[test]
fn restricted_dependencies_are_used_only_by_their_designated_crates() {
    for package in packages() {
        let listed = names(&package, |_| package.name != "workspace-features");
        for (external, allowed_in) in CONFINED {
            assert!(
                !listed.contains(external) || allowed_in.contains(&package.name.as_str()),
                "{} must not list {external}, which belongs to {allowed_in:?}",
                package.name
            );
        }
    }
}

#[test]
fn openraft_is_named_only_by_the_raft_modules() {
    let sources = sources();
    assert!(found_in_pacemaker(&sources, "openraft"));

    let offenders = violations(&sources, |source| {
        !source.path.starts_with("pacemaker/raft/") && (source.uses("openraft") || source.uses("openraft_rt"))
    });

    assert_eq!(offenders, NONE);
}

#[test]
fn axum_is_named_only_by_http_modules() {
    let sources = sources();
    assert!(found_in_pacemaker(&sources, "axum"));

    let offenders = violations(&sources, |source| {
        // The console is nothing but pages.
        let is_http = source.path.contains("http")
            || source.path.starts_with("pacemaker/console/")
            || source.path.contains("/tests/")
            || COMPOSING.contains(&source.file_name());
        !is_http && source.uses("axum")
    });

    assert_eq!(offenders, NONE);
}

#[test]
fn modules_have_no_import_cycles() {
    let sources = sources();

    for package in packages() {
        let name = &package.name;
        let directory = package.manifest_path.with_file_name("src");
        let directory = format!("{}/", directory.strip_prefix(root()).unwrap().display());
        let mut folders = folders(&sources, &directory);
        if name == "router" {
            folders.extend(ROUTER_FOLDERS);
        }
        if LAYERED.contains(&directory.as_str()) {
            folders.clear();
        }

        let mut remaining = imports(&sources, &directory, &folders);
        assert!(
            !remaining.is_empty() || ["smoke", "version", "workspace-features"].contains(&name.as_str()),
            "{name} has no modules"
        );
        keep_cycles(&mut remaining);
        assert!(remaining.is_empty(), "a circle in {name}: {remaining:#?}");
    }
}

/// E10. An import through the root of the crate names no layer, so it fails too.
#[test]
fn modules_of_project_import_only_lower_layers() {
    let imports = imports(&sources(), "common/project/src/", &[]);

    assert_eq!(imports.len(), PROJECT_LAYERS.len(), "{:?}", imports.keys());
    for (position, layer) in PROJECT_LAYERS.iter().enumerate() {
        let lower_layers = &PROJECT_LAYERS[..position];
        let refused: Vec<&String> =
            imports[*layer].iter().filter(|name| !lower_layers.contains(&name.as_str())).collect();
        assert!(refused.is_empty(), "{layer} must not import {refused:?}");
    }
}

/// A6
#[test]
fn modules_inside_folders_have_no_import_cycles() {
    let sources = sources();
    let mut cycles = BTreeMap::new();

    for package in packages() {
        let directory = package.manifest_path.with_file_name("src");
        let directory = format!("{}/", directory.strip_prefix(root()).unwrap().display());
        cycles.extend(imports_inside_folders(&sources, &directory));
    }
    cycles.retain(|_, graph| {
        keep_cycles(graph);
        !graph.is_empty()
    });

    assert_eq!(Vec::from_iter(cycles.keys()), FOLDERS_WITH_CYCLES, "{cycles:#?}");
}

/// E1: a method needs no import, so the tests of cycles would not see a call to a method in another module.
#[test]
fn methods_of_layered_crates_are_in_the_module_of_their_type() {
    let mut sources = sources();
    sources.retain(|source| LAYERED.iter().any(|directory| source.path.starts_with(directory)));

    let mut misplaced = Vec::new();
    for source in &sources {
        for (name, count) in source.methods() {
            if !sources.iter().any(|module| source.is_part_of(module) && module.defines(&name)) {
                misplaced.push(format!("{}: {count} of {name}", source.path));
            }
        }
    }

    // `State::apply` is the entrance of the core, and `scripts/golden-log` calls it in every released version.
    assert_eq!(misplaced, ["pacemaker/core/src/apply.rs: 1 of State"]);
}

/// E1
#[test]
fn no_type_has_too_many_methods() {
    let mut counts = BTreeMap::<String, usize>::new();

    for source in sources() {
        let Some((crate_directory, _)) = source.path.split_once("/src/") else { continue };
        for (name, count) in source.methods() {
            *counts.entry(format!("{crate_directory}: {name}")).or_default() += count;
        }
    }

    assert!(counts["pacemaker/core: State"] > 0);
    counts.retain(|_, count| *count > METHODS_MAX);
    assert!(counts.is_empty(), "use functions in the modules of their subjects instead: {counts:?}");
}

/// E6
#[test]
fn subjects_have_the_same_name_in_the_core_and_the_views() {
    let [core, views] = LAYERED;
    let sources = sources();

    let only_in_views: Vec<&str> = sources
        .iter()
        .filter_map(|source| source.path.strip_prefix(views))
        .filter(|file| !file.contains('/') && !root().join(core).join(file).exists())
        .collect();

    // These combine several subjects of the core.
    assert_eq!(
        only_in_views,
        ["changes.rs", "plan.rs", "plan_builder.rs", "previews.rs", "problems.rs", "rehearsals.rs", "why.rs"]
    );
}

#[test]
fn every_file_starts_with_a_module_comment() {
    let sources = sources();

    let offenders = violations(&sources, |source| !source.text.starts_with("//! "));

    assert_eq!(offenders, NONE);
}

#[test]
fn no_module_is_named_mod_rs() {
    let sources = sources();

    assert_eq!(violations(&sources, |source| source.file_name() == "mod.rs"), NONE);
}

#[test]
fn every_crate_inherits_the_lints_of_the_workspace() {
    for package in packages() {
        let text = fs::read_to_string(&package.manifest_path).unwrap();
        assert!(
            text.contains("\n[lints]\nworkspace = true\n"),
            "{} must have `[lints] workspace = true`",
            package.name
        );
    }
}

#[test]
fn pure_crates_repeat_the_root_clippy_settings() {
    let root = root();
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap();
    let lines = |text: &str| -> BTreeSet<String> {
        text.lines().filter(|line| !line.starts_with('#') && !line.is_empty()).map(str::to_owned).collect()
    };
    let root_lines = lines(&read("clippy.toml"));
    let common_lines = lines(&read("common/clippy.toml"));

    let missing: Vec<&String> = root_lines.difference(&common_lines).collect();

    assert!(missing.is_empty(), "common/clippy.toml lacks {missing:?}");
    assert_eq!(lines(&read("pacemaker/core/clippy.toml")), common_lines);
    assert_eq!(lines(&read("pacemaker/views/clippy.toml")), common_lines);
    for banned in ["std::collections::HashMap", "std::time::Instant", "std::fs::File", "std::env::var"] {
        assert!(common_lines.iter().any(|line| line.contains(&format!("\"{banned}\""))), "{banned}");
    }
}

#[test]
fn other_crates_have_no_clippy_file_of_their_own() {
    let root_file = root().join("clippy.toml");
    let mut has_own_file = BTreeMap::new();

    for package in packages() {
        let file = package.manifest_path.parent().unwrap().join("clippy.toml");
        // Crates below `common` have a link to the root's file, because the file of `common` would apply otherwise.
        let is_own = file.exists() && file.canonicalize().unwrap() != root_file;
        has_own_file.insert(package.name, is_own);
    }

    has_own_file.retain(|name, is_own| *is_own && !PURE.contains(&name.as_str()));
    assert!(has_own_file.is_empty(), "a crate's clippy.toml replaces the root's: {has_own_file:?}");
}
