//! The format of a manifest, key by key.
//!
//! Keys listed here are checked, suggested, and included in the JSON Schema. [`read`](super::read) evaluates them.

pub(super) mod crons;
mod demand;
mod files;
pub(super) mod plugins;
mod recipe;
mod routing;

use super::limits::{
    COMMANDS_MAX, CRONS_MAX, HOSTNAMES_MAX, INSTANCE_TYPES_MAX, QUANTITY_MAX, SCRIPTS_MAX, SERVICES_MAX,
};
use super::runtime::image;
use super::shape::{Key, List, Shape, Table};
use super::{quantity, rule};
use crate::application::public_files;

/// The only version of the format.
pub(super) const FORMAT: u64 = 1;

/// The defaults of `health.path` and other keys.
pub(super) mod default {
    use crate::time::Span;

    pub(in super::super) const QUANTITY: u32 = 1;
    pub(in super::super) const START_TIMEOUT: Span = Span::seconds(20);
    pub(in super::super) const STANDALONE_WAIT: Span = Span::seconds(5);
    pub(in super::super) const HEALTH_INTERVAL: Span = Span::seconds(1);
    pub(in super::super) const HEALTH_TIMEOUT: Span = Span::seconds(2);
    pub(in super::super) const UNHEALTHY_AFTER: u32 = 3;
    pub(in super::super) const RESTART_AFTER: u32 = 0;
    pub(in super::super) const CRON_TIMEOUT: Span = Span::seconds(300);
    pub(in super::super) const CRON_RETRIES: u32 = 0;
}

/// The whole document.
pub(super) static ROOT: Table = Table(&[
    Key::required("manifest", "The format of this file.", Shape::Map(&MANIFEST)),
    Key::required("application", "The application to deploy.", Shape::Map(&APPLICATION)),
    Key::required(
        "instances",
        "The instance types: sets of identical processes that make up the application.",
        Shape::List(&INSTANCES),
    ),
    Key::optional(
        "services",
        "The services that the application uses. PM_SERVICES has their credentials by name.",
        Shape::List(&SERVICES),
    ),
    Key::optional(
        "recipe",
        "The name, the version and the questions of a manifest for `pm install`.",
        Shape::Map(&recipe::RECIPE),
    ),
]);

static MANIFEST: Table =
    Table(&[Key::required("format", "The version of this format: 1.", Shape::Whole(FORMAT..=FORMAT))]);

static APPLICATION: Table = Table(&[
    Key::required(
        "name",
        "The name of the application; it becomes part of its hostnames, in lower case.",
        Shape::Text(&rule::APPLICATION_NAME),
    ),
    Key::optional(
        "home",
        "The directory in which processes see the package; /app by default.",
        Shape::Text(&rule::HOME),
    ),
    Key::optional(
        "keep",
        "Directories and files of the package that persist across releases, such as data or db.sqlite3.",
        Shape::List(&KEEP),
    ),
    Key::optional("logs", "How much of the instances' output each node keeps.", Shape::Map(&LOGS)),
    Key::optional("tags", "Free-form.", Shape::Free).without_effect("application tags are checked, but not used"),
    Key::optional(
        "compare_releases",
        "False to deploy a release even if its requests fail where those of the current one worked.",
        Shape::Boolean,
    ),
    Key::optional(
        "keep_warm",
        "True to keep the previous release running for an instant rollback. By default, only static and PHP sites do.",
        Shape::Boolean,
    ),
    Key::optional(
        "observe",
        "True to load the first page after each deployment, and to correct the port and kept paths of a first start.",
        Shape::Boolean,
    ),
    Key::optional("plan", "The rules and the pins of a concluded manifest. Only `pm deploy` writes it.", Shape::Free),
    Key::optional("env", "Environment variables for every instance type.", Shape::Variables),
    Key::optional(
        "secrets",
        "Secret settings that are generated unless they are set, with their formats, such as hex:64.",
        Shape::Pairs(&recipe::SECRETS),
    ),
    Key::optional(
        "files",
        "Files that the build writes first, with their texts. One that begins with #! is executable.",
        Shape::Pairs(&files::FILES),
    ),
    Key::optional(
        "templates",
        "Files that are written before each instance or command starts. ${NAME} refers to its variables.",
        Shape::Pairs(&files::TEMPLATES),
    ),
    Key::optional("downloads", "Programs and archives that the build fetches first.", Shape::List(&files::DOWNLOADS)),
    Key::optional(
        "backup_first",
        "True to stop and back up the application before other code is deployed, and to go back if that fails. \
         False to make no backup before release commands.",
        Shape::Boolean,
    ),
    Key::optional(
        "standby",
        "True to keep a recent copy of the application's kept paths, volumes and directories on another machine.",
        Shape::Boolean,
    ),
    Key::optional(
        "tools",
        "Languages and package managers that the cluster fetches, each with a version or a range, such as node: 22.",
        Shape::Pairs(&plugins::TOOLS),
    ),
    Key::optional("apt", "Debian packages to install for this application alone.", Shape::List(&image::APT)),
    Key::optional("prepare", "How to build a release from its source; done once per release.", Shape::Map(&PREPARE)),
    Key::optional(
        "release",
        "Commands that run once per release, after prepare and before it becomes current.",
        Shape::Map(&RELEASE),
    ),
]);

static KEEP: List = List::new(Shape::Text(&rule::KEPT_PATH), 0..=crate::application::keep::PATHS_MAX);

static PREPARE: Table = Table(&[
    Key::optional(
        "runtime",
        "The runtime whose environment the commands use.",
        Shape::Plugin(&plugins::PREPARE_RUNTIME),
    ),
    Key::optional("commands", "The commands to run, in order, in the unpacked source.", Shape::List(&PREPARE_SCRIPTS)),
]);

static PREPARE_SCRIPTS: List = List::new(Shape::Plugin(&plugins::SCRIPT), 0..=SCRIPTS_MAX);

static LOGS: Table = Table(&[
    Key::optional("size", "The size of all its logs on one node; 256M by default.", Shape::Text(&rule::LOG_SIZE)),
    Key::optional("age", "The age after which lines are removed; 14d by default.", Shape::Text(&rule::LOG_AGE)),
]);

static RELEASE: Table = Table(&[
    Key::required("commands", "The lines of one bash script that stops at the first failure.", Shape::List(&COMMANDS))
        .unless("instance"),
    Key::optional(
        "instance",
        "The instance type whose runtime and variables to use. Without commands, its own program runs once.",
        Shape::Text(&rule::INSTANCE_TYPE_NAME),
    ),
    Key::optional("timeout", "How long all commands together may take.", Shape::Text(&rule::UP_TO_A_DAY)),
]);

/// The lines of a script.
pub(super) static COMMANDS: List = List::new(Shape::Text(&rule::COMMAND), 1..=COMMANDS_MAX);

static INSTANCES: List = List::new(Shape::Map(&INSTANCE), 0..=INSTANCE_TYPES_MAX);

static INSTANCE: Table = Table(&[
    Key::required(
        "name",
        "The name of the instance type: a DNS label, unique in the manifest.",
        Shape::Text(&rule::INSTANCE_TYPE_NAME),
    ),
    Key::optional("quantity", "How many instances to run; 1 by default.", Shape::Whole(0..=QUANTITY_MAX)),
    Key::optional("scale", "The range in which the number of instances follows the load.", Shape::Map(&demand::SCALE)),
    Key::optional(
        "sleep",
        "The time without requests after which an instance stops until the next one.",
        Shape::Text(&demand::SLEEP),
    ),
    Key::optional(
        "directory",
        "The directory of the package in which its program, crons and one-off commands start.",
        Shape::Text(&rule::DOCUMENT_ROOT),
    ),
    Key::optional(
        "static",
        "Directories that the node serves, by the beginning of a URL's path: {/static: public/assets}.",
        Shape::Free,
    ),
    Key::optional(
        public_files::KEY,
        "The URL paths of keys, dumps and databases to serve on purpose, and of kept pages that may run scripts.",
        Shape::OneOrList(&PUBLIC_FILES),
    ),
    Key::required("runtime", "How to run an instance.", Shape::Plugin(&plugins::RUNTIME)),
    Key::optional(
        "startup",
        "Commands that run before each instance starts, on its node and in its directory.",
        Shape::List(&PREPARE_SCRIPTS),
    ),
    Key::optional("placement", "Which nodes may run the instances.", Shape::Plugin(&plugins::PLACEMENT)),
    Key::optional(
        "hostnames",
        "The hostnames whose requests go to the current release; a wildcard is written \"*.example.com\".",
        Shape::List(&HOSTNAMES),
    ),
    Key::optional("standalone", "True if the processes have no port and receive no requests.", Shape::Boolean),
    Key::optional(
        "port",
        "The port on which the program listens. The instance gets its own network.",
        Shape::Whole(1..=65_535),
    ),
    Key::optional("public", "False if only other instance types may reach this one.", Shape::Boolean),
    Key::optional("aliases", "More names by which other instance types reach this one.", Shape::List(&image::ALIASES)),
    Key::optional("after", "The instance types that must be ready before this one starts.", Shape::List(&image::AFTER)),
    Key::optional(
        "own_network",
        "True gives a type without an image or a `port` its own network, in which it reaches others by name.",
        Shape::Boolean,
    ),
    Key::optional(
        "allow_from",
        "The other applications of the workspace that reach this type as TYPE.APPLICATION.internal.",
        Shape::List(&image::ALLOW_FROM),
    ),
    Key::optional(
        "exclusive",
        "True if only the current release may run: old instances stop before new ones start.",
        Shape::Boolean,
    ),
    Key::optional("env", "Environment variables, which override those of the application.", Shape::Variables),
    Key::optional(
        "health",
        "When an instance is healthy; by default, as soon as it listens on its port.",
        Shape::Map(&HEALTH),
    ),
    Key::optional("stop", "How to stop an instance.", Shape::Map(&STOP)),
    Key::optional("timeouts", "How long the router waits for an instance.", Shape::Map(&TIMEOUTS)),
    Key::optional("https", "How the router makes browsers use HTTPS.", Shape::Map(&HTTPS)),
    Key::optional("routes", "Paths of its hostnames that lead to other instance types.", Shape::List(&routing::ROUTES)),
    Key::optional(
        "routes_from",
        "Other applications of the workspace whose paths may lead to this type.",
        Shape::OneOrList(&routing::APPLICATIONS),
    ),
    Key::optional(
        "redirects",
        "Lines such as `/old/* /new/:splat 301`, in the format of _redirects.",
        Shape::OneOrList(&routing::REDIRECTS),
    ),
    Key::optional("access", "Who may send requests.", Shape::Map(&routing::ACCESS)),
    Key::optional("sticky", "True to keep each visitor with one instance, by a cookie.", Shape::Boolean),
    Key::optional("compress", "True if the router should compress responses.", Shape::Boolean),
    Key::optional(
        "buffer_uploads",
        "True if the router should receive a whole upload first, so that a slow visitor does not hold a worker.",
        Shape::Boolean,
    ),
    Key::optional(
        "protocol",
        "The protocol that the instances speak; http1 by default.",
        Shape::Word(&["http1", "http2", "h2c", "grpc"]),
    ),
    Key::optional(
        "tcp",
        "Ports on which routers accept connections of any protocol for this type.",
        Shape::OneOrList(&routing::TCP),
    ),
    Key::optional("limits", "The resources that an instance may use, and the limits on requests.", Shape::Map(&LIMITS)),
    Key::optional("crons", "Requests and commands that run on a schedule.", Shape::List(&CRONS)),
]);

static PUBLIC_FILES: List = List::new(Shape::Text(&rule::PUBLIC_FILE), 0..=public_files::PATHS_MAX);

static HOSTNAMES: List = List::new(Shape::Text(&rule::HOSTNAME), 0..=HOSTNAMES_MAX);

static HEALTH: Table = Table(&[
    Key::required(
        "path",
        "The path to request; a healthy instance responds with a status below 400.",
        Shape::Text(&rule::URI),
    ),
    Key::optional("interval", "Time between two probes; 1s by default.", Shape::Text(&rule::PROBE)),
    Key::optional("timeout", "How long a response may take; 2s by default.", Shape::Text(&rule::PROBE)),
    Key::optional(
        "unhealthy_after",
        "How many probes must fail in a row before the instance gets no more requests; 3 by default.",
        Shape::Whole(1..=1000),
    ),
    Key::optional(
        "restart_after",
        "How many probes must fail in a row before the instance is restarted; 0 (never) by default.",
        Shape::Whole(0..=1000),
    ),
]);

/// The signals that may stop an instance, each with and without its prefix.
pub(super) static SIGNALS: &[&str] = &[
    "TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "KILL", "SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1",
    "SIGUSR2", "SIGKILL",
];

static STOP: Table = Table(&[
    Key::optional("signal", "The signal that asks the process to exit; TERM by default.", Shape::Word(SIGNALS)),
    Key::optional(
        "grace",
        "How long to wait before all processes of the instance are killed; by default 1h for a worker that handles the \
         signal and is not exclusive, otherwise 30s.",
        Shape::Text(&rule::UP_TO_AN_HOUR),
    ),
]);

static TIMEOUTS: Table = Table(&[
    Key::optional(
        "answer",
        "How long an instance may take to start its response to a complete request; 60s by default.",
        Shape::Text(&rule::UP_TO_A_DAY),
    ),
    Key::optional(
        "idle",
        "How long a response that has started, or a WebSocket, may be idle; \
         by default unlimited for responses, and 1h for WebSockets.",
        Shape::Text(&rule::UP_TO_A_DAY),
    ),
]);

static HTTPS: Table = Table(&[
    Key::optional(
        "redirect",
        "False to keep plain HTTP; true to redirect to HTTPS even if browsers do not trust the certificate.",
        Shape::Boolean,
    ),
    Key::optional(
        "hsts",
        "How long browsers must use only HTTPS, such as 1y; 0 revokes this.",
        Shape::Text(&rule::UP_TO_TWO_YEARS),
    ),
]);

static LIMITS: Table = Table(&[
    Key::optional("memory", "Memory, such as 512M.", Shape::Text(&rule::MEMORY)),
    Key::optional("cpu", "Processor cores, such as 1.5.", Shape::Text(&rule::CPU)),
    Key::optional("pids", "The number of processes and threads.", Shape::Whole(1..=quantity::PIDS_MAX as u64)),
    Key::optional(
        "disk",
        "Disk space for what an instance writes in addition to its package, such as 2G.",
        Shape::Text(&rule::MEMORY),
    ),
    Key::optional(
        "requests",
        "The requests of one address at each router, such as 100/s.",
        Shape::Text(&routing::RATE),
    ),
    Key::optional("body", "The largest body of a request, such as 10M.", Shape::Text(&routing::BODY)),
    Key::optional(
        "concurrent",
        "The requests in progress at each router, for all instances together.",
        Shape::Whole(1..=routing::CONCURRENT_MAX),
    ),
    Key::optional(
        "queue",
        "The requests that may wait at each router because of `concurrent`; 100 by default.",
        Shape::Whole(0..=routing::QUEUE_MAX),
    ),
]);

static CRONS: List = List::new(Shape::Map(&crons::CRON), 0..=CRONS_MAX);

static SERVICES: List = List::new(Shape::Plugin(&plugins::SERVICE), 0..=SERVICES_MAX);
