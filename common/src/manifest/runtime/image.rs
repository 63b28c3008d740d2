//! The parameters of the image runtime, and the other keys that came with containers.

use super::super::limits::{INSTANCE_TYPES_MAX, LABEL_MAX_BYTES};
use super::super::rule::{self, Rule, require};
use super::super::shape::{Key, List, Pairs, Shape, Table};
use super::{LAUNCH_COMMAND, STANDALONE_WAIT};
use crate::application::image::{VOLUMES_MAX, Volume, absolute_path, is_reference};
use crate::id::InstanceTypeName;

/// The most Debian packages; a browser with all its libraries and fonts needs about eighty.
const APT_MAX: usize = 256;

/// The most aliases of an instance type.
const ALIASES_MAX: usize = 16;
/// The most applications in `allow_from`: more than a small company has.
const CALLERS_MAX: usize = 256;

pub(in super::super) static PARAMETERS: Table = Table(&[
    Key::required("image", "The image to pull, such as ghcr.io/acme/shop:v2.", Shape::Text(&REFERENCE)).unless("build"),
    Key::optional(
        "image_template",
        "The image with ${NAME} for settings. A deployment or a change of these settings replaces `image` with it.",
        Shape::Text(&rule::VARIABLE),
    ),
    Key::optional("build", "The Dockerfile to build instead.", Shape::Map(&BUILD)),
    Key::optional(
        LAUNCH_COMMAND,
        "Replaces the image's command, which follows its entrypoint.",
        Shape::Text(&rule::LAUNCH_COMMAND),
    ),
    Key::optional(
        "entrypoint",
        "Replaces the image's entrypoint and its command; \"\" for none.",
        Shape::Text(&COMMAND_OR_NONE),
    ),
    Key::optional("user", "Replaces the image's user: USER or USER:GROUP.", Shape::Text(&USER)),
    Key::optional("directory", "Replaces the image's working directory.", Shape::Text(&DIRECTORY)),
    Key::optional(
        "volumes",
        "Directories that persist, in addition to the image's: /path, or NAME:/path to share one.",
        Shape::List(&VOLUMES),
    ),
    Key::optional("ephemeral", "Volumes of the image that need not persist.", Shape::List(&PATHS)),
    Key::optional(
        "files",
        "Files and directories of the source to copy into the image: PATH:/path.",
        Shape::List(&FILES),
    ),
    Key::optional("healthcheck", "Replaces the image's health check.", Shape::Map(&HEALTHCHECK)),
    Key::optional("init", "True to run the program as a child of the platform's process 1.", Shape::Boolean),
    Key::optional("interpolate", "True if ${NAME} and ${NAME:-default} in `env` refer to settings.", Shape::Boolean),
    Key::optional(
        "environment",
        "Its only variables. Here and in its commands, ${NAME} refers to a variable of the application.",
        Shape::Pairs(&ENVIRONMENT),
    ),
    Key::optional(
        "inherit",
        "True if it gets the application's variables in addition to `environment`.",
        Shape::Boolean,
    ),
    Key::optional(
        "contents",
        "The texts of files, by their paths in the image. ${NAME} refers to a variable of the application.",
        Shape::Pairs(&CONTENTS),
    ),
    Key::optional(
        "read_only",
        "The paths under `volumes`, `files` and `contents` that it cannot change.",
        Shape::List(&PATHS),
    ),
    Key::optional(
        "restart",
        "The exits after which it starts again; always by default.",
        Shape::Word(&["always", "on-failure", "never"]),
    ),
    Key::optional(
        "ready",
        "The point at which a standalone type counts as started; after `standalone_wait` by default.",
        Shape::Word(&["started", "healthy", "completed"]),
    ),
    Key::optional("auto_update", "True to deploy a newer image with the same tag automatically.", Shape::Boolean),
    Key::optional(
        "start_timeout",
        "How long the image may take until it is ready; 3 minutes by default.",
        Shape::Text(&rule::UP_TO_AN_HOUR),
    ),
    STANDALONE_WAIT,
]);

static BUILD: Table = Table(&[
    Key::optional("context", "The directory to build; the source by default.", Shape::Text(&rule::DOCUMENT_ROOT)),
    Key::optional(
        "dockerfile",
        "The file, relative to that directory; Dockerfile by default.",
        Shape::Text(&rule::DOCUMENT_ROOT),
    ),
    Key::optional("target", "The stage to build; the last by default.", Shape::Text(&rule::SERVICE_NAME)),
    Key::optional("args", "The build arguments. Settings with the same names override them.", Shape::Variables),
]);

static HEALTHCHECK: Table = Table(&[
    Key::required(
        "command",
        "The command that succeeds in a healthy instance; \"\" for none.",
        Shape::Text(&COMMAND_OR_NONE),
    ),
    Key::optional("interval", "The time between two checks; 30s by default.", Shape::Text(&rule::UP_TO_A_DAY)),
    Key::optional("timeout", "How long a check may take; 30s by default.", Shape::Text(&rule::UP_TO_A_DAY)),
    Key::optional("retries", "How many checks must fail in a row; 3 by default.", Shape::Whole(1..=1000)),
]);

static ENVIRONMENT: Pairs = Pairs {
    name: |name| {
        let is_name = (1..=LABEL_MAX_BYTES).contains(&name.len())
            && !name.contains(|character: char| character == '=' || character.is_control());
        if is_name && !name.starts_with("PM_") {
            Ok(())
        } else {
            Err("is not allowed; it must not contain `=`, or begin with PM_")
        }
    },
    value: &rule::VARIABLE,
};

static CONTENTS: Pairs =
    Pairs { name: |path| absolute_path(path).map(drop).ok_or("is not an absolute path"), value: &rule::VARIABLE };

static VOLUMES: List = List::new(Shape::Text(&VOLUME), 0..=VOLUMES_MAX);
static PATHS: List = List::new(Shape::Text(&PATH), 0..=VOLUMES_MAX);
static FILES: List = List::new(Shape::Text(&FILE), 0..=VOLUMES_MAX);
pub(in super::super) static APT: List = List::new(Shape::Text(&PACKAGE), 0..=APT_MAX);
pub(in super::super) static ALIASES: List = List::new(Shape::Text(&rule::SERVICE_NAME), 0..=ALIASES_MAX);
pub(in super::super) static ALLOW_FROM: List = List::new(Shape::Text(&rule::APPLICATION_NAME), 0..=CALLERS_MAX);
pub(in super::super) static AFTER: List = List::new(Shape::Text(&rule::INSTANCE_TYPE_NAME), 0..=INSTANCE_TYPES_MAX);

static REFERENCE: Rule =
    Rule::new("the name of an image, such as nginx:1 or ghcr.io/acme/shop:v2", |text| require(is_reference(text)));

static COMMAND_OR_NONE: Rule = Rule::new("a command that runs without a shell, or \"\"", |text| {
    if text.is_empty() { Ok(()) } else { (rule::CRON_COMMAND.check)(text) }
});

static USER: Rule = Rule::new("a user of the image, or USER:GROUP, as names or numbers", |text| {
    require(text.splitn(2, ':').all(|name| (rule::SERVICE_NAME.check)(name).is_ok()))
});

static DIRECTORY: Rule = Rule {
    expected: "an absolute path, such as /app",
    check: |text| require(text == "/" || absolute_path(text).is_some()),
    pattern: Some("^/"),
};

static PATH: Rule = Rule {
    expected: "an absolute path, such as /data",
    check: |text| require(absolute_path(text).is_some()),
    pattern: Some("^/"),
};

static VOLUME: Rule =
    Rule::new("an absolute path such as /data, or a name and a path such as uploads:/srv/uploads", |text| {
        require(InstanceTypeName::parse("web").is_ok_and(|any_type| Volume::parse(text, &any_type).is_some()))
    });

static FILE: Rule =
    Rule::new("a path in the source and one in the image, such as nginx.conf:/etc/nginx/nginx.conf", |text| {
        // Without a colon, both paths are empty, which is refused below.
        let (source, target) = text.split_once(':').unwrap_or_default();
        (rule::DOCUMENT_ROOT.check)(source)?;
        (PATH.check)(target)
    });

static PACKAGE: Rule = Rule {
    expected: "the name of a Debian package, such as libvips42",
    check: |text| require(crate::application::is_debian_package(text.strip_suffix('?').unwrap_or(text))),
    pattern: Some(r"^[a-z0-9][-+.a-z0-9]+\??$"),
};
