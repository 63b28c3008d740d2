//! PHP: Composer's packages, and the directory with the public pages.

mod wordpress;

use common::launch::quoted;
use common::manifest::runtime;
use common::pattern::{capture, pattern};
use common::toolchain::Tool;
use serde_json::Value;

use crate::draft::{Draft, Language, Program};
use crate::evidence::dependencies::{Dependencies, keys};
use crate::evidence::frameworks;
use crate::languages::node;
use crate::languages::version::declared::Declared;
use crate::languages::version::{DOCKERFILE, VersionSource, significant_part};
use crate::source::Source;

const COMPOSER_FILE: &str = "composer.json";
/// The usual directory of Composer's packages.
const VENDOR: &str = "vendor";
const VERSION_SOURCE: VersionSource = VersionSource { plugin: runtime::PHP, files: &[".php-version"], numbers: 2 };
/// The public directories of frameworks, the most specific first.
const DOCUMENT_ROOTS: [(&str, &str); 6] = [
    ("public/index.php", "public"),
    ("web/index.php", "web"),
    ("webroot/index.php", "webroot"),
    ("htdocs/index.php", "htdocs"),
    // FreshRSS.
    ("p/i/index.php", "p"),
    ("index.php", "."),
];

/// The most files of a project whose only page is its program: room for a licence and a style sheet.
const SINGLE_PAGE_FILES_MAX: usize = 3;

/// Debian's packages that have other names than their extensions.
const EXTENSION_PACKAGES: [(&str, &[&str]); 4] = [
    ("sqlite3", &["pdo_sqlite"]),
    ("mysql", &["pdo_mysql", "mysqli", "mysqlnd"]),
    ("pgsql", &["pdo_pgsql"]),
    ("xml", &["dom", "simplexml", "xmlreader", "xmlwriter", "xsl"]),
];

/// The extensions that every PHP of Debian has.
const BUILT_IN: &str = "calendar ctype date exif ffi fileinfo filter ftp gettext hash iconv json libxml openssl pcntl \
     pcre pdo phar posix random reflection session sockets sodium spl tokenizer zlib";
/// The newest possible releases of the series that toolchains have: those of Debian 12 and 13.
const FETCHED_SERIES: [[u32; 3]; 2] = [[8, 2, u32::MAX], [8, 4, u32::MAX]];

/// The directory with the public pages.
#[derive(Clone, Copy)]
pub(crate) struct DocumentRoot {
    /// The page that identifies the directory.
    page: &'static str,
    pub(crate) directory: &'static str,
}

/// The facts about a PHP project.
struct Facts {
    root: Option<DocumentRoot>,
    composer: Option<serde_json::Result<Value>>,
}

fn detect(source: &Source<'_>) -> Option<Facts> {
    let root = root(source);
    (source.has(COMPOSER_FILE) || root.is_some())
        .then(|| Facts { root, composer: source.text(COMPOSER_FILE).map(|text| serde_json::from_str(&text)) })
}

/// Adds a PHP project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some(facts) = detect(source) else {
        return false;
    };

    let reason = facts.root.map_or(COMPOSER_FILE, |root| root.page);
    let composer = match facts.composer {
        Some(Ok(composer)) => composer,
        Some(Err(error)) => {
            draft.notice(format!("{COMPOSER_FILE} is not valid JSON, and is ignored: {error}"));
            Value::Null
        }
        None => Value::Null,
    };

    draft.language = Some(choose_language(source, draft, &composer, reason));
    if !draft.tools.contains_key("php") {
        check_extensions(source, draft, &composer);
    }

    for used in frameworks::find(source, runtime::PHP, &Dependencies::php(source)) {
        if let Some(setup) = used.framework.setup {
            draft.prepare(setup, &used.file);
        }
    }

    // With committed packages, nodes need no Composer.
    let vendor = vendor_directory(&composer);
    let needs_autoloader = composer.get("require").is_some() || composer.get("autoload").is_some();
    let has_packages = needs_autoloader && has_committed_packages(source, vendor);
    if has_packages && vendor != VENDOR {
        // Such a project is distributed to people without Composer, so its lock file may not be installable.
        draft.explain(&format!("{vendor}/autoload.php"), "the committed packages are used as they are".to_owned());
    } else if has_packages {
        // Without `composer.lock` and `installed.json`, Composer would replace all packages.
        draft.script(
            "[ ! -e composer.lock ] || [ ! -e vendor/composer/installed.json ] || ! type -P composer || composer \
             install --no-dev --no-interaction --no-progress --optimize-autoloader",
            "vendor/autoload.php",
            "`composer install` updates the packages, if the node has Composer",
        );
    } else if needs_autoloader {
        draft.require("composer", "pm runtime add php", COMPOSER_FILE);
        let install = "composer install --no-dev --no-interaction --no-progress --no-scripts";
        let install = if source.has("composer.lock") {
            format!("cached vendor composer.lock {COMPOSER_FILE} -- {install}")
        } else if installs_only_into_vendor(&composer) {
            format!("cached vendor composer.lock {COMPOSER_FILE} --daily -- {install}")
        } else {
            install.to_owned()
        };
        draft.prepare(install, COMPOSER_FILE);
        // The project's own classes can change without the lock file.
        draft.prepare("composer dump-autoload --no-dev --optimize", COMPOSER_FILE);
        if composer.pointer("/scripts/post-install-cmd").is_some() {
            draft.prepare("composer run-script --no-dev post-install-cmd", COMPOSER_FILE);
        }
    }

    node::add_assets(source, draft);
    if let Some(root) = facts.root {
        draft.serve(Program::Pages(root.directory.to_owned()), root.page);
    }
    wordpress::add(source, draft);
    true
}

/// False if a plugin or a setting may put packages elsewhere, or if they may come from the project's own files.
fn installs_only_into_vendor(composer: &Value) -> bool {
    ["/config/allow-plugins", "/config/vendor-dir", "/config/bin-dir", "/repositories"]
        .iter()
        .all(|key| composer.pointer(key).is_none())
}

/// The directory with Composer's packages.
fn vendor_directory(composer: &Value) -> &str {
    let configured = composer.pointer("/config/vendor-dir").and_then(Value::as_str);
    let inside_project = pattern!(r"^(?:\./)?([\w-]+(?:/[\w-]+)*)/?$");
    configured.and_then(|directory| capture(inside_project, directory)).unwrap_or(VENDOR)
}

/// True if Composer's packages are deployed with the project.
fn has_committed_packages(source: &Source<'_>, vendor: &str) -> bool {
    let has_autoloader = (source.read)(&format!("{vendor}/autoload.php")).is_some();
    has_autoloader && !source.ignores_directory(vendor) && !source.has(".pmignore")
}

/// Adds a project that consists of one page, such as Adminer.
pub(crate) fn add_single_page(source: &Source<'_>, draft: &mut Draft) {
    let mut pages = source.paths.iter().filter(|path| path.rsplit_once('.').is_some_and(|(_, ending)| ending == "php"));
    if let (Some(page), None) = (pages.next(), pages.next())
        && source.paths.len() <= SINGLE_PAGE_FILES_MAX
        && !page.contains('/')
        && draft.has_no_processes()
    {
        draft.language = Some(VERSION_SOURCE.language(source, draft, None, page));
        draft.prepare(format!("cp -- {} index.php", quoted(page)), page);
        draft.serve(Program::Pages(".".to_owned()), page);
    }
}

/// The versions of PHP that the project declares, the most specific first.
fn declared_versions(source: &Source<'_>, composer: &Value) -> Vec<Declared<'static>> {
    let range = |pointer| composer.pointer(pointer)?.as_str().map(str::to_owned);
    // The packages were chosen for the version under `config.platform`. Without it, any allowed version will do.
    let platform = if source.runtimes.is_empty() { None } else { range("/config/platform/php") };
    let allowed = range("/require/php").or_else(|| Some(format!("^{}", range("/config/platform/php")?)));
    let newer = newer_than_platform(source, composer);
    let range = platform.into_iter().chain(allowed).chain(newer).map(|range| (range, COMPOSER_FILE));
    VERSION_SOURCE.declared(source, range)
}

/// The range from `config.platform` on, if the project requires no version and no node has that major version. Projects
/// name the oldest PHP that they support there.
fn newer_than_platform(source: &Source<'_>, composer: &Value) -> Option<String> {
    if composer.pointer("/require/php").is_some() {
        return None;
    }

    let platform = composer.pointer("/config/platform/php")?.as_str()?;
    let major = platform.split('.').next();
    let is_installed = source
        .runtimes
        .iter()
        .any(|installed| installed.plugin == runtime::PHP && installed.version.split('.').next() == major);
    (!is_installed).then(|| format!(">={platform}"))
}

/// The runtime with a toolchain, if a toolchain has a version and the extensions that the project needs. Otherwise with
/// the nodes' PHP, to which Debian's packages can add extensions.
fn choose_language(source: &Source<'_>, draft: &mut Draft, composer: &Value, reason: &str) -> Language {
    let declared = declared_versions(source, composer);
    let with_toolchain = Tool::of_runtime(runtime::PHP).and_then(|tool| {
        let has_extension = |name: &String| {
            BUILT_IN.split(' ').any(|built_in| built_in == name) || tool.packages.contains(&package_of(name))
        };
        let is_available = |(text, _): &&Declared<'_>| {
            let is_range = text.contains(['^', '~', '<', '>']);
            let wanted = if is_range { None } else { significant_part(text, 2) };
            FETCHED_SERIES.iter().any(|series| tool.allows(wanted.as_ref().unwrap_or(text), series))
        };

        // The series of the base image is not a requirement, so a later series of that major version will do.
        let tested = VERSION_SOURCE
            .tested_version(source)
            .filter(|series| !is_available(&&(series.clone(), DOCKERFILE)))
            .map(|series| (format!("^{series}"), DOCKERFILE));

        let first = declared.iter().find(is_available);
        let is_possible = extensions(source, composer).iter().all(has_extension)
            && (first.is_some() || declared.is_empty())
            && !source.has("Aptfile");
        if !is_possible {
            return None;
        }
        VERSION_SOURCE.toolchain(source, draft, first.cloned().or(tested), reason)
    });

    with_toolchain.unwrap_or_else(|| VERSION_SOURCE.installed(source, draft, declared, reason))
}

/// The name of Debian's package with an extension, without `php-`.
fn package_of(extension: &str) -> &str {
    EXTENSION_PACKAGES
        .iter()
        .find(|(_, extensions)| extensions.contains(&extension))
        .map_or(extension, |(package, _)| package)
}

/// The extensions that a project needs.
fn extensions(source: &Source<'_>, composer: &Value) -> Vec<String> {
    let lock = source.text("composer.lock").unwrap_or_default();
    keys(composer, "require")
        .filter_map(|name| name.strip_prefix("ext-"))
        .chain(wordpress::extension(source))
        .filter(|name| {
            let is_replaced = lock.contains(&format!("polyfill-{name}"))
                || composer.pointer(&format!("/config/platform/ext-{name}")).is_some();
            !is_replaced && name.chars().all(|character| character.is_ascii_alphanumeric() || character == '_')
        })
        .map(str::to_ascii_lowercase)
        .collect()
}

/// Makes the build stop at once if PHP lacks extensions, and name their packages on Debian and Ubuntu.
fn check_extensions(source: &Source<'_>, draft: &mut Draft, composer: &Value) {
    let pairs = extensions(source, composer)
        .into_iter()
        .map(|name| format!("{name}:php-{}", package_of(&name)))
        .collect::<Vec<_>>()
        .join(" ");
    if !pairs.is_empty() {
        let find = format!(
            "for one in {pairs}; do php -m | grep -ix ${{one%:*}} >/dev/null || echo ${{one#*:}}; done | sort -u"
        );
        let advice = "echo 'PHP lacks extensions on this node: it needs apt install' $missing >&2";
        draft.arrange(
            format!("missing=$({find}); [ -z \"$missing\" ] || {{ {advice}; exit 1; }}"),
            if source.has(COMPOSER_FILE) { COMPOSER_FILE } else { wordpress::SAMPLE },
        );
    }
}

/// Finds the directory with the public pages.
pub(crate) fn root(source: &Source<'_>) -> Option<DocumentRoot> {
    let (page, directory) = DOCUMENT_ROOTS.into_iter().find(|(page, _)| source.has(page))?;
    Some(DocumentRoot { page, directory })
}
