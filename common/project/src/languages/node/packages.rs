//! The package manager of a Node.js project: the manager that it names, or else the manager that wrote its lock file.

use common::pattern::pattern;
use common::toolchain::ANY;
use serde_json::Value;

use super::FILE;
use super::version::dev_engine;
use super::workspace::PNPM_WORKSPACE_FILE;
use crate::draft::Draft;
use crate::languages::version::declared::{self, Declared};
use crate::languages::version::toolchain;
use crate::source::Source;

pub(super) const NPM: &str = "npm";
const BUN: &str = "bun";
/// The lock files with their package managers, in the order in which they count.
const LOCK_FILES: [(&str, &str); 6] = [
    ("package-lock.json", NPM),
    ("npm-shrinkwrap.json", NPM),
    ("yarn.lock", "yarn"),
    ("pnpm-lock.yaml", "pnpm"),
    ("bun.lock", BUN),
    ("bun.lockb", BUN),
];
/// Build tools are usually development dependencies.
pub(super) const WITH_DEV_PACKAGES: &str = "env NODE_ENV=development";

/// A package manager.
pub(crate) struct PackageManager {
    /// The name of its program.
    pub(super) name: &'static str,
    pub(super) lock: Option<&'static str>,
    /// A version or a range.
    version: String,
    /// True if its program is in the `PATH`. Otherwise `npx` fetches it for each command.
    is_installed: bool,
    /// True for a workspace of pnpm.
    is_workspace: bool,
}

impl PackageManager {
    /// Finds the package manager, and adds its toolchain.
    pub(super) fn add(source: &Source<'_>, draft: &mut Draft, package: &Value) -> Self {
        let ManagerChoice { name, lock, declared } = choose(source, package);
        let is_workspace = source.has(PNPM_WORKSPACE_FILE);
        let lock_text = lock.filter(|file| *file != "bun.lockb").and_then(|file| source.text(file));
        let implied = implied_version(name, lock_text.as_deref(), is_workspace);

        // Later versions of Yarn would have to change the lock file of version 1.
        let is_classic = name == "yarn" && implied == "1" && lock.is_some();
        let declared = declared.filter(|(version, _)| {
            let is_classic_toolchain = source.toolchains.is_some() && version.starts_with("1.");
            !is_classic || is_classic_toolchain
        });

        // Node.js brings its own npm.
        let needs_toolchain = name != NPM || declared.is_some();
        let (version, reason) = declared.unwrap_or_else(|| (implied.to_owned(), lock.unwrap_or(FILE)));
        let wanted = Some((version.clone(), reason));
        let has_toolchain = needs_toolchain && toolchain::add(source, draft, name, wanted, reason);
        if has_toolchain {
            draft.package_manager = name;
        }

        let scripts = package.get("scripts").map(Value::to_string).unwrap_or_default();
        if name != BUN && pattern!(r#"(:"|&& |; )bunx? "#).is_match(&scripts) {
            toolchain::add(source, draft, BUN, version_of(source, package, BUN), FILE);
        }

        Self { name, lock, version, is_installed: has_toolchain || name == NPM, is_workspace }
    }

    /// The first number of its version.
    pub(super) fn major(&self) -> Option<char> {
        self.version.chars().find(char::is_ascii_digit)
    }

    /// The npm package with its program, unless the program is installed.
    pub(super) fn npx_package(&self) -> Option<String> {
        let package = match (self.name, self.major()) {
            ("yarn", Some('2'..)) => "@yarnpkg/cli-dist",
            (name, _) => name,
        };
        (!self.is_installed).then(|| format!("{package}@{}", self.version))
    }

    /// The command with these arguments.
    pub(crate) fn command(&self, arguments: &str) -> String {
        match self.npx_package() {
            // Yarn's own way of finding packages works only for programs that it starts.
            Some(package) if package.starts_with("@yarnpkg") => {
                format!("env YARN_NODE_LINKER=node-modules npx --yes --package {package} -- yarn {arguments}")
            }
            Some(package) => format!("npx --yes {package} {arguments}"),
            None => format!("{} {arguments}", self.name),
        }
    }

    /// The arguments that install the versions in the lock file. Where possible, they accept an outdated file.
    fn install_arguments(&self) -> &'static str {
        match (self.name, self.major()) {
            _ if self.lock.is_none() => "install",
            ("yarn", Some('2'..)) => "install --immutable",
            (NPM, _) => "install --no-audit",
            ("pnpm", _) => "install --no-frozen-lockfile",
            _ => "install",
        }
    }

    /// The arguments that remove development dependencies, if it can do that safely.
    fn prune_arguments(&self) -> Option<&'static str> {
        match (self.name, self.major()) {
            (NPM, _) => Some("prune --omit=dev --ignore-scripts"),
            ("yarn", Some('1')) => Some("install --frozen-lockfile --production --ignore-scripts --prefer-offline"),
            ("yarn", Some('4'..)) => Some("workspaces focus --all --production"),
            // In a workspace, pnpm would remove the packages of the other projects.
            ("pnpm", _) if !self.is_workspace => Some("prune --prod --config.ignore-scripts=true"),
            _ => None,
        }
    }

    /// Makes npm try again without peer dependencies. Developers install with that option when peer dependencies
    /// conflict.
    fn with_fallback(&self, arguments: &str) -> String {
        let command = self.command(arguments);
        if self.name == NPM {
            format!(
                r#"bash -o pipefail -c 'log=$(mktemp); {command} 2>&1 | tee "$log" || {{ grep -qE "E(RESOLVE|USAGE)$" "$log" && {command} --legacy-peer-deps; }}'"#
            )
        } else {
            command
        }
    }

    /// Its lock file, or the one that its installation writes.
    pub(super) fn lock_file(&self) -> Option<&'static str> {
        self.lock.or_else(|| Some(LOCK_FILES.into_iter().find(|(_, name)| *name == self.name)?.0))
    }

    pub(super) fn install_command(&self) -> String {
        format!("{WITH_DEV_PACKAGES} {}", self.with_fallback(self.install_arguments()))
    }

    /// The command that removes development dependencies, unless the application says not to, as on Heroku.
    pub(super) fn prune(&self) -> Option<String> {
        let command = self.with_fallback(self.prune_arguments()?);
        Some(format!("[ \"${{NPM_CONFIG_PRODUCTION:-}}\" = false ] || CI=true {command}"))
    }
}

/// The package manager that a project's files ask for.
struct ManagerChoice {
    name: &'static str,
    /// The package manager's lock file.
    lock: Option<&'static str>,
    /// The package manager's version, if the project declares a version.
    declared: Option<Declared<'static>>,
}

fn choose(source: &Source<'_>, package: &Value) -> ManagerChoice {
    let locks = || LOCK_FILES.into_iter().filter(|(file, _)| source.has(file));
    let known_manager = |name: &str| Some(LOCK_FILES.iter().find(|(_, manager)| *manager == name)?.1);
    let named = package_manager(package).and_then(|(name, version)| Some((known_manager(name)?, version)));
    // Lock files of another manager are often left over.
    let lock = locks().find(|(_, name)| named.is_some_and(|(named, _)| named == *name));

    if source.toolchains.is_none() {
        let is_plain = |version: &&str| {
            version.chars().all(|character| character.is_ascii_alphanumeric() || ".-".contains(character))
        };
        let version = lock.and(named).and_then(|(_, version)| version).filter(is_plain);
        let (file, name) = lock.or_else(|| locks().next()).unzip();
        let declared = version.map(|version| (version.to_owned(), FILE));
        return ManagerChoice { name: name.unwrap_or(NPM), lock: file, declared };
    }

    let in_engines =
        || ["pnpm", "yarn", BUN].into_iter().find(|name| package.pointer(&format!("/engines/{name}")).is_some());
    let name = named.map(|(name, _)| name).or_else(|| Some(locks().next()?.1)).or_else(in_engines).unwrap_or(NPM);
    let file = locks().find(|(_, owner)| *owner == name).map(|(file, _)| file);

    let declared = named.and_then(|(_, version)| Some((version?.to_owned(), FILE)));
    // A range for npm is a lower limit, and newer versions of the other managers often cannot read an older lock file.
    let from_other_files = || {
        version_of(source, package, name)
            .filter(|(version, _)| name != NPM && (file.is_none() || !version.starts_with('>')))
    };
    ManagerChoice { name, lock: file, declared: declared.or_else(from_other_files) }
}

/// The name and the version under `packageManager` or `devEngines`.
fn package_manager(package: &Value) -> Option<(&str, Option<&str>)> {
    // `pnpm@9.1.0+sha512.…`
    package
        .get("packageManager")
        .and_then(Value::as_str)
        .and_then(|text| text.split('+').next()?.split_once('@'))
        .map(|(name, version)| (name, Some(version).filter(|version| !version.is_empty())))
        .or_else(|| dev_engine(package, "packageManager"))
}

/// The version of a tool in its own file, in the project's list of tools, or under `engines`.
fn version_of(source: &Source<'_>, package: &Value, name: &str) -> Option<Declared<'static>> {
    let files: &[&str] = if name == BUN { &[".bun-version"] } else { &[] };
    let listed = declared::first(source, name, files);
    let engine = package.pointer(&format!("/engines/{name}")).and_then(Value::as_str);
    listed.or_else(|| Some((engine?.to_owned(), FILE)))
}

/// The major version that reads a lock file.
fn implied_version(name: &str, lock: Option<&str>, is_workspace: bool) -> &'static str {
    let format = |key: &str| lock?.lines().find_map(|line| line.strip_prefix(key))?.chars().find(char::is_ascii_digit);
    match name {
        "yarn" if lock.is_some_and(|text| text.contains("\n__metadata:")) => match format("  version:") {
            Some('4') => "2",
            Some('5' | '6') => "3",
            _ => "4",
        },
        "pnpm" => match format("lockfileVersion:") {
            None if lock.is_none() => ANY,
            Some('5') => "7",
            Some('6') => "8",
            // Version 10 keeps its settings in `pnpm-workspace.yaml`. Version 9 needs none to run the install scripts
            // of packages.
            _ if is_workspace => "10",
            _ => "9",
        },
        _ => "1",
    }
}
