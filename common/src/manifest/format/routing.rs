//! The keys with the rules that routers apply to an instance type.

use super::super::limits::{LABEL_MAX_BYTES, REDIRECTS_MAX};
use super::super::quantity;
use super::super::rule::{self, Rule, require};
use super::super::shape::{Key, List, Shape, Table};
use crate::network::Network;
use crate::rules::NETWORKS_MAX;
use crate::rules::redirect::Redirect;
use crate::rules::tcp::TcpService;
use crate::text::is_alphanumeric_or;

/// The most paths of a type. Routers compare each with the path of every request.
const ROUTES_MAX: usize = 64;
/// The most TCP ports of a type. A mail server has eight.
const PORTS_MAX: usize = 16;
/// The highest limit on concurrent requests: more than a router has in progress.
pub(super) const CONCURRENT_MAX: u64 = 100_000;
/// The longest queue. A longer one would take too many of the router's connections from other applications.
pub(super) const QUEUE_MAX: u64 = 1000;

pub(super) static ROUTES: List = List::new(Shape::Map(&ROUTE), 0..=ROUTES_MAX);

static ROUTE: Table = Table(&[
    Key::required("path", "The beginning of a URL's path, such as /api.", Shape::Text(&PREFIX)),
    Key::required("to", "The instance type that gets the requests.", Shape::Text(&rule::INSTANCE_TYPE_NAME)),
    Key::optional(
        "application",
        "The application of that type, if it is another one of the workspace.",
        Shape::Text(&rule::APPLICATION_NAME),
    ),
    Key::optional("strip", "True if that type gets the path without this beginning.", Shape::Boolean),
]);

static PREFIX: Rule = Rule {
    expected: "the beginning of a URL's path without wildcards, such as /api",
    check: |text| {
        let is_name = |name: &str| !name.trim_matches('.').is_empty() && is_alphanumeric_or(name, "-._~@");
        let names = text.trim_end_matches('/').strip_prefix('/');
        require(text.len() <= LABEL_MAX_BYTES && names.is_some_and(|names| names.split('/').all(is_name)))
    },
    pattern: Some("^(/[-A-Za-z0-9._~@]+)+/*$"),
};

pub(super) static APPLICATIONS: List = List::new(Shape::Text(&rule::APPLICATION_NAME), 0..=ROUTES_MAX);

pub(super) static REDIRECTS: List = List::new(Shape::Text(&REDIRECT_LINES), 0..=REDIRECTS_MAX);

static REDIRECT_LINES: Rule =
    Rule::new("a path, its target, and perhaps a status, such as `/old/* /new/:splat 301`", |text| {
        for (number, line) in (1..).zip(text.lines()) {
            let reason = match Redirect::parse(line) {
                Ok(Some(redirect)) if !redirect.is_redirect() => {
                    "serves a file, which only a site's own `_redirects` can do"
                }
                Ok(Some(redirect)) if redirect.is_endless() => {
                    "matches its own target, so it would redirect without end"
                }
                Ok(_) => continue,
                Err(reason) => reason,
            };
            return Err(format!("its line {number} {reason}"));
        }
        Ok(())
    });

pub(super) static ACCESS: Table = Table(&[
    Key::optional("networks", "The addresses that may connect.", Shape::OneOrList(&NETWORKS)),
    Key::optional(
        "login",
        "`people`: visitors sign in as users who have a role for the application.",
        Shape::Word(&["people"]),
    ),
]);

static NETWORKS: List = List::new(Shape::Text(&NETWORK), 1..=NETWORKS_MAX);

static NETWORK: Rule =
    Rule::new("an address, or a range such as 10.0.0.0/8 or fd00::/8", |text| require(text.parse::<Network>().is_ok()));

pub(super) static TCP: List = List::new(Shape::Text(&TCP_PORT), 0..=PORTS_MAX);

static TCP_PORT: Rule =
    Rule::new("a port such as 5222, 8883/tls, or 2022:22", |text| TcpService::parse(text).map(drop));

pub(super) static RATE: Rule = Rule::new("requests per second, minute or hour, such as 100/s or 600/m", |text| {
    require(quantity::rate(text).is_some())
});

pub(super) static BODY: Rule = Rule {
    expected: "a size above 0, such as 64K or 10M",
    check: |text| require(quantity::memory_bytes(text).is_some_and(|bytes| bytes > 0)),
    pattern: rule::MEMORY.pattern,
};
