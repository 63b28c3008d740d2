//! The package manager of a Node.js project, in the version that wrote its lock file.

use serde_json::Value;

use super::super::Source;
use super::FILE;

const NPM_PRUNE: Option<&str> = Some("prune --omit=dev --ignore-scripts");

/// A package manager.
pub(super) struct PackageManager {
    /// The name of its program.
    pub(super) name: &'static str,
    /// The npm package with its program; none for npm itself.
    pub(super) package: Option<String>,
    pub(super) lock: Option<&'static str>,
    /// The arguments that install exactly the versions in the lock file.
    install: &'static str,
    /// The arguments that remove development dependencies, if it can do that safely.
    prune: Option<&'static str>,
    /// True if npm tries again without peer dependencies. Developers install with that option when those conflict.
    has_fallback: bool,
}

impl PackageManager {
    pub(super) fn of(source: &Source<'_>, package: &Value) -> Self {
        let (lock, version) = lock_and_version(source, package);
        let text = lock
            .filter(|file| *file != "bun.lockb")
            .and_then(|file| source.text(file))
            .unwrap_or_default();
        let manager = |name, package, install, prune| Self {
            name,
            package,
            lock,
            install,
            prune,
            has_fallback: name == "npm" && source.is_planned(),
        };
        // These follow the lock file too, but also cope with one that is out of date, or that git ignores.
        let install = |strict, tolerant| {
            if source.is_planned() {
                tolerant
            } else {
                strict
            }
        };
        match lock {
            Some("yarn.lock") if text.contains("\n__metadata:") => {
                let is_older = text.contains("\n  version: 6\n");
                let version = version.unwrap_or(if is_older { "3" } else { "4" });
                let prune = (!version.starts_with(['2', '3']))
                    .then_some("workspaces focus --all --production");
                manager(
                    "yarn",
                    Some(format!("@yarnpkg/cli-dist@{version}")),
                    "install --immutable",
                    prune,
                )
            }
            Some("yarn.lock") => {
                let prune =
                    "install --frozen-lockfile --production --ignore-scripts --prefer-offline";
                manager(
                    "yarn",
                    Some("yarn@1".to_owned()),
                    install("install --frozen-lockfile", "install"),
                    Some(prune),
                )
            }
            Some("pnpm-lock.yaml") => {
                let is_workspace = source.has("pnpm-workspace.yaml");
                let version = version.unwrap_or_else(|| pnpm_version(&text, is_workspace));
                // It would remove the packages of the other projects.
                let prune = (!is_workspace).then_some("prune --prod --config.ignore-scripts=true");
                manager(
                    "pnpm",
                    Some(format!("pnpm@{version}")),
                    install("install --frozen-lockfile", "install --no-frozen-lockfile"),
                    prune,
                )
            }
            Some("bun.lock" | "bun.lockb") => manager(
                "bun",
                Some(format!("bun@{}", version.unwrap_or("1"))),
                install("install --frozen-lockfile", "install"),
                None,
            ),
            Some(_) => manager("npm", None, install("ci", "install --no-audit"), NPM_PRUNE),
            None => manager("npm", None, "install", NPM_PRUNE),
        }
    }

    /// The command with these arguments.
    pub(super) fn command(&self, arguments: &str) -> String {
        match &self.package {
            // Yarn's own way of finding packages works only for programs that it starts.
            Some(package) if package.starts_with("@yarnpkg") => {
                format!(
                    "env YARN_NODE_LINKER=node-modules npx --yes --package {package} -- yarn {arguments}"
                )
            }
            Some(package) => format!("npx --yes {package} {arguments}"),
            None => format!("npm {arguments}"),
        }
    }

    fn with_fallback(&self, arguments: &str) -> String {
        let command = self.command(arguments);
        if self.has_fallback {
            format!("sh -c '{command} || {command} --legacy-peer-deps'")
        } else {
            command
        }
    }

    /// The command that installs all packages. Build tools are usually development dependencies.
    pub(super) fn install(&self, has_workspaces: bool) -> String {
        let command = format!(
            "env NODE_ENV=development {}",
            self.with_fallback(self.install)
        );
        match self.lock {
            // The packages of a workspace are in several directories.
            Some(lock) if !has_workspaces => {
                format!("cached node_modules {lock} {FILE} -- {command}")
            }
            Some(_) | None => command,
        }
    }

    /// The command that removes development dependencies, unless the application says not to, as on Heroku.
    pub(super) fn prune(&self) -> Option<String> {
        let command = self.with_fallback(self.prune?);
        Some(format!(
            "[ \"${{NPM_CONFIG_PRODUCTION:-}}\" = false ] || CI=true {command}"
        ))
    }
}

/// The lock file, and the version of its package manager if the project names that.
fn lock_and_version<'a>(
    source: &Source<'_>,
    package: &'a Value,
) -> (Option<&'static str>, Option<&'a str>) {
    let locks = [
        "package-lock.json",
        "npm-shrinkwrap.json",
        "yarn.lock",
        "pnpm-lock.yaml",
        "bun.lock",
        "bun.lockb",
    ];
    let declared = package
        .get("packageManager")
        .and_then(Value::as_str)
        .unwrap_or_default();
    // `pnpm@9.1.0+sha512.…`
    let (name, version) = declared
        .split('+')
        .next()
        .and_then(|text| text.split_once('@'))
        .unwrap_or_default();
    let mut present = locks.into_iter().filter(|file| source.has(file));
    // Lock files of another manager are often left over.
    let matching = present
        .clone()
        .find(|file| !name.is_empty() && file.starts_with(name));
    let lock = matching.or_else(|| present.next());
    let is_version = !version.is_empty()
        && version
            .chars()
            .all(|one| one.is_ascii_alphanumeric() || ".-".contains(one));
    let version = Some(version).filter(|_| matching.is_some() && is_version);
    (lock, version)
}

/// The major version of pnpm for a lock file.
fn pnpm_version(lock: &str, has_workspace_file: bool) -> &'static str {
    let format = lock
        .lines()
        .find_map(|line| line.strip_prefix("lockfileVersion:"));
    match format.and_then(|format| format.chars().find(char::is_ascii_digit)) {
        Some('5') => "7",
        Some('6') => "8",
        // Version 10 keeps its settings there. Version 9 needs none to run the install scripts of packages.
        _ if has_workspace_file => "10",
        _ => "9",
    }
}
