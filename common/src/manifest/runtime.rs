//! The runtimes of this release: their names and their parameters.
//!
//! The checks, the JSON Schema and the reader use this list. The parameters determine what a runtime runs: a
//! `launch_command` or a `document_root`. How it does so is implemented in `heart/src/runtime`.

pub(super) mod image;

use super::rule;
use super::shape::{Key, KnownPlugin, Parameters, Shape, Table};

/// Runs any program.
pub const SHELL: &str = "paasmaker.runtime.shell";
/// Serves files with `pm` itself.
pub const STATIC: &str = "paasmaker.runtime.static";
/// Runs programs in a version of Python that the node has.
pub const PYTHON: &str = "paasmaker.runtime.python";
/// Runs programs in a version of Node.js that the node has.
pub const NODE: &str = "paasmaker.runtime.node";
/// Runs programs in a version of Ruby that the node has.
pub const RUBY: &str = "paasmaker.runtime.ruby";
/// Runs programs in a version of Java that the node has.
pub const JAVA: &str = "paasmaker.runtime.java";

/// PHP, in a version that the node has: files behind `pm`'s own web server, or programs.
pub const PHP: &str = "paasmaker.runtime.php";
/// Runs programs built with a version of Go that the node has.
pub const GO: &str = "paasmaker.runtime.go";

/// Runs a container image.
pub const IMAGE: &str = "paasmaker.runtime.image";

/// Runtime names of 2013, and the runtimes that replace them.
const LEGACY_NAMES: [(&str, &str); 2] = [("paasmaker.runtime.node.nvm", NODE), ("paasmaker.runtime.ruby.rbenv", RUBY)];

/// The first parts of versions from 2013 that are no longer maintained.
const END_OF_LIFE: [(&str, &[&str]); 3] = [(PHP, &["5.2", "5.3", "5.4", "5.5"]), (NODE, &["0"]), (RUBY, &["1"])];

/// The version for manifests that do not name one.
pub const LATEST: &str = "latest";

/// The runtimes, in the order in which editors offer them.
pub(super) const RUNTIMES: &[KnownPlugin] = &[
    KnownPlugin::new(SHELL, &PROGRAM),
    KnownPlugin::new(STATIC, &FILES),
    KnownPlugin::new(PYTHON, &PROGRAM),
    KnownPlugin::new(NODE, &PROGRAM),
    KnownPlugin::new(RUBY, &PROGRAM),
    KnownPlugin::new(PHP, &FILES_OR_PROGRAM),
    KnownPlugin::new(JAVA, &PROGRAM),
    KnownPlugin::new(GO, &PROGRAM),
    KnownPlugin::new(IMAGE, &image::PARAMETERS),
    KnownPlugin::new(LEGACY_NAMES[0].0, &PROGRAM),
    KnownPlugin::new(LEGACY_NAMES[1].0, &PROGRAM),
];

/// The parameter of runtimes that execute a command.
pub(super) const LAUNCH_COMMAND: &str = "launch_command";
/// The parameter of runtimes that serve files.
pub(super) const DOCUMENT_ROOT: &str = "document_root";

const COMMAND: Key = Key::required(
    LAUNCH_COMMAND,
    "The command to run. It is split into words as in a shell, but runs without one; \
     %(port)d is the port, %% a percent sign.",
    Shape::Text(&rule::LAUNCH_COMMAND),
);
const ROOT: Key = Key::required(
    DOCUMENT_ROOT,
    "The directory to serve, relative to the application.",
    Shape::Text(&rule::DOCUMENT_ROOT),
);
const START_TIMEOUT: Key = Key::optional(
    "start_timeout",
    "How long the program may take until it listens on its port; 20 seconds by default.",
    Shape::Text(&rule::UP_TO_AN_HOUR),
);
pub(super) const STANDALONE_WAIT: Key = Key::optional(
    "standalone_wait",
    "How long a standalone process must run until it is considered started; 5 seconds by default.",
    Shape::Text(&rule::UP_TO_AN_HOUR),
);

static PROGRAM: Table = Table(&[COMMAND, START_TIMEOUT, STANDALONE_WAIT]);

static FILES: Table = Table(&[ROOT]);

static FILES_OR_PROGRAM: Table = Table(&[
    ROOT.unless(LAUNCH_COMMAND),
    Key::optional(COMMAND.name, COMMAND.summary, COMMAND.shape),
    START_TIMEOUT,
    STANDALONE_WAIT,
]);

/// The names of all runtimes, without those of 2013.
pub fn names() -> impl Iterator<Item = &'static str> {
    RUNTIMES.iter().map(|runtime| runtime.name).filter(|name| current_name(name) == *name)
}

/// The current name of a runtime: the replacement for a name of 2013, or else the name itself.
pub(super) fn current_name(name: &str) -> &str {
    LEGACY_NAMES.iter().find(|(legacy, _)| *legacy == name).map_or(name, |(_, current_name)| current_name)
}

/// The version that a manifest means: `v0.8` of `nvm` is `0.8`. The newest version replaces versions that are no longer
/// maintained.
pub(super) fn version<'a>(name: &str, text: &'a str) -> &'a str {
    if is_end_of_life(name, text) {
        return LATEST;
    }

    if current_name(name) == NODE { text.strip_prefix('v').unwrap_or(text) } else { text }
}

/// True for a version that is no longer maintained, so that the newest one replaces it.
pub(super) fn is_end_of_life(name: &str, version: &str) -> bool {
    let number = version.trim_start_matches('v');
    END_OF_LIFE.iter().filter(|(runtime, _)| *runtime == current_name(name)).any(|(_, prefixes)| {
        prefixes
            .iter()
            .any(|prefix| number.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')))
    })
}

/// True if the runtime exists and has this parameter.
pub(super) fn has_parameter(name: &str, parameter: &str) -> bool {
    RUNTIMES.iter().filter(|runtime| runtime.name == name).any(|runtime| match &runtime.parameters {
        Parameters::Table(table) => table.key(parameter).is_some(),
        Parameters::Free => false,
    })
}
