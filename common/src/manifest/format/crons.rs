//! The keys of a cron.

use super::super::rule;
use super::super::shape::{Key, Shape, Table};

/// One entry of `crons`.
pub(in super::super) static CRON: Table = Table(&[
    Key::required(
        "runspec",
        "The schedule: minute, hour, day of month, month, day of week; or @hourly, @daily, @weekly, @monthly, @yearly.",
        Shape::Text(&rule::RUNSPEC),
    ),
    Key::required("uri", "The path to request.", Shape::Text(&rule::URI)).unless("command"),
    Key::optional(
        "command",
        "The command to run instead of a request: a program and its arguments, in a new instance.",
        Shape::Text(&rule::CRON_COMMAND),
    ),
    Key::optional("username", "The user name for HTTP basic authentication.", Shape::OptionalText(&rule::USERNAME)),
    Key::optional("password", "The password for HTTP basic authentication.", Shape::OptionalText(&rule::PASSWORD)),
    Key::optional("name", "The name of the cron; the uri or the command by default.", Shape::Text(&rule::CRON_NAME)),
    Key::optional(
        "method",
        "The HTTP method; GET by default.",
        Shape::Word(&["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"]),
    ),
    Key::optional(
        "timezone",
        "The IANA name of the schedule's time zone; UTC by default. \
         A time that a clock change skips is due once just after it. \
         A time that it repeats is due twice if the hour is *, and otherwise once.",
        Shape::Text(&rule::TIMEZONE),
    ),
    Key::optional(
        "timeout",
        "How long the response or the command may take; 5m by default.",
        Shape::Text(&rule::UP_TO_A_DAY),
    ),
    Key::optional(
        "overlap",
        "What happens if it is due while it is still running; forbid by default.",
        Shape::Word(&["allow", "forbid", "replace"]),
    ),
    Key::optional(
        "missed",
        "What happens to runs that were missed because the cluster had no leader; skip by default.",
        Shape::Word(&["skip", "once"]),
    ),
    Key::optional("retries", "How many times a failed run is retried; 0 by default.", Shape::Whole(0..=10)),
    Key::optional(
        "wake",
        "If false, the cron does not keep its type awake, and runs only once a day while the type sleeps.",
        Shape::Boolean,
    ),
]);
