//! Validation rules for strings: names, hostnames, paths, durations, sizes.

use crate::cron::{Schedule, ScheduleError, Zone};
use crate::id::{ApplicationName, CronName, HostPattern, InstanceTypeName, PluginName, ServiceName};
use crate::launch;
use crate::text::is_alphanumeric_or;

use super::limits::{LABEL_MAX_BYTES, TEXT_MAX_BYTES, URI_MAX_BYTES};
use super::quantity;
use super::suggest::{nearest, nearest_zone};

/// A validation rule for a string.
#[derive(Debug)]
pub(super) struct Rule {
    /// What is allowed, to complete "expected …".
    pub(super) expected: &'static str,
    /// Returns what is wrong, if that adds anything to `expected`.
    pub(super) check: fn(&str) -> Result<(), String>,
    /// The rule as a regular expression for editors, if it can be expressed as one.
    pub(super) pattern: Option<&'static str>,
}

impl Rule {
    /// A rule that has no regular expression.
    pub(super) const fn new(expected: &'static str, check: fn(&str) -> Result<(), String>) -> Self {
        Self { expected, check, pattern: None }
    }
}

/// The application's name.
pub(super) static APPLICATION_NAME: Rule = Rule {
    expected: "letters, digits, dots, and hyphens (no underscore: it becomes part of hostnames), each part between \
         dots at most 63 characters that begin and end with a letter or digit, 128 characters in all",
    check: |text| require(ApplicationName::parse(text).is_ok()),
    pattern: Some("^[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$"),
};

/// The name of an instance type.
pub(super) static INSTANCE_TYPE_NAME: Rule = Rule {
    expected: "one DNS label: at most 63 letters, digits, and inner hyphens (no underscore: it becomes part of \
         hostnames)",
    check: |text| require(InstanceTypeName::parse(text).is_ok()),
    pattern: Some("^[A-Za-z0-9]([-A-Za-z0-9]{0,61}[A-Za-z0-9])?$"),
};

/// The name of a service.
pub(super) static SERVICE_NAME: Rule = Rule {
    expected: "letters, digits, dots, hyphens, and underscores, at most 128 characters",
    check: |text| require(ServiceName::parse(text).is_ok()),
    pattern: Some("^[-A-Za-z0-9._]{1,128}$"),
};

/// The optional name of a plugin entry.
pub(super) static LABEL: Rule = Rule {
    expected: "letters, digits, dots, hyphens, and underscores, at most 128 characters",
    check: |text| require(text.is_empty() || ServiceName::parse(text).is_ok()),
    pattern: Some("^[-A-Za-z0-9._]{0,128}$"),
};

/// The name of a plugin.
pub(super) static PLUGIN_NAME: Rule = Rule {
    expected: "the name of a plugin: lower-case letters, digits, dots, hyphens, and underscores",
    check: |text| require(PluginName::parse(text).is_ok()),
    pattern: Some("^[-a-z0-9._]{1,128}$"),
};

/// The version of a runtime.
pub(super) static VERSION: Rule = Rule {
    expected: "a version such as 1, 5.4, or 1.9.3-p327",
    check: |text| require(is_label(text)),
    pattern: Some(r"^[-+A-Za-z0-9._]{1,256}$"),
};

/// A launch command. Whether it may use the port depends on the instance type.
pub(super) static LAUNCH_COMMAND: Rule =
    Rule::new("a command, which is split into words as in a shell, but runs without one", |text| {
        check_length(text, TEXT_MAX_BYTES)?;
        // Checks only the form, so any port will do.
        launch::arguments(text, Some(1)).map(drop).map_err(|error| error.to_string())
    });

/// The command of a cron, which has no port.
pub(super) static CRON_COMMAND: Rule = Rule {
    expected: LAUNCH_COMMAND.expected,
    check: |text| {
        check_length(text, TEXT_MAX_BYTES)?;
        launch::arguments(text, None).map(drop).map_err(|error| error.to_string())
    },
    pattern: None,
};

/// A line of a script.
pub(super) static COMMAND: Rule = Rule::new("a line of a bash script", |text| check_length(text, TEXT_MAX_BYTES));

/// The directory to serve.
pub(super) static DOCUMENT_ROOT: Rule = Rule {
    expected: "a directory of the application, such as `public` or `.`",
    check: document_root,
    pattern: Some(r"^[^/]"),
};

/// A file or directory of a site.
pub(super) static PUBLIC_FILE: Rule = Rule::new("the path of a URL without patterns, such as `/sample.db`", |text| {
    check_length(text, URI_MAX_BYTES)?;
    let has_parent = text.split('/').any(|part| part == "..");
    require(!text.is_empty() && !has_parent && !text.contains('*') && !text.contains(char::is_control))
});

/// The directory in which processes see the package.
pub(super) static HOME: Rule =
    Rule { expected: "an absolute path, such as /app or /home/dotcloud", check: check_home, pattern: Some(r"^/[^/]") };

/// A path to keep. The rest of its rules depend on `home`, and are checked with it.
pub(super) static KEPT_PATH: Rule =
    Rule::new("a directory or file of the application, such as `data` or `db.sqlite3`", |text| {
        check_length(text, TEXT_MAX_BYTES)
    });

/// A hostname.
pub(super) static HOSTNAME: Rule = Rule {
    expected: "a hostname such as hello.example.com, or a wildcard such as \"*.example.com\"",
    check: check_hostname,
    pattern: Some(r"^(\*\.)?[-_A-Za-z0-9]+(\.[-_A-Za-z0-9]+)*\.?$"),
};

/// A zone.
pub(super) static ZONE: Rule = Rule {
    expected: "the name of a zone: letters, digits, dots, hyphens, and underscores",
    check: |text| require(is_label(text)),
    pattern: Some("^[-+A-Za-z0-9._]{1,256}$"),
};

/// A path to request.
pub(super) static URI: Rule = Rule {
    expected: "a path that begins with `/`, such as /tasks/clean?all=1; \
         `#`, `<`, `>`, quotes as in \"`, and everything but visible ASCII characters must be percent-encoded",
    check: |text| {
        check_length(text, URI_MAX_BYTES)?;
        // `<`, `>`, `"` and the backquote are not allowed anywhere in a request line.
        let is_url_safe = |byte: u8| byte.is_ascii_graphic() && !b"#<>\"`".contains(&byte);
        require(text.starts_with('/') && text.bytes().all(is_url_safe))
    },
    pattern: Some("^/[!$-;=?-_a-~]*$"),
};

/// The schedule of a cron.
pub(super) static RUNSPEC: Rule = Rule::new(
    "five fields (minute, hour, day of month, month, day of week) such as \"*/5 * * * *\", or one of @hourly, @daily, \
     @weekly, @monthly, @yearly",
    check_runspec,
);

/// A time zone.
pub(super) static TIMEZONE: Rule =
    Rule::new("the IANA name of a time zone, such as UTC or Europe/Paris", check_timezone);

/// A user name of HTTP basic authentication.
pub(super) static USERNAME: Rule = Rule {
    expected: "a user name without a colon, because HTTP basic authentication does not allow one",
    check: |text| {
        check_length(text, LABEL_MAX_BYTES)?;
        require(!text.contains([':', '\n', '\t']))
    },
    pattern: Some("^[^:]*$"),
};

/// A password of HTTP basic authentication.
pub(super) static PASSWORD: Rule = Rule::new("a password without line breaks", |text| {
    check_length(text, LABEL_MAX_BYTES)?;
    require(!text.contains(['\n', '\t']))
});

/// The name of a cron.
pub(super) static CRON_NAME: Rule = Rule::new("a name without line breaks", |text| {
    check_length(text, LABEL_MAX_BYTES)?;
    require(CronName::parse(text).is_ok())
});

/// How long a process may take to start, or to stop.
pub(super) static UP_TO_AN_HOUR: Rule = Rule {
    expected: "a length of time up to 1h, such as 500ms, 30s, 5m, or a number of seconds",
    check: |text| require(quantity::span_within(text, 0, 3_600_000)),
    pattern: Some(quantity::SPAN_PATTERN),
};

/// The interval of health probes, or the time limit of a response.
pub(super) static PROBE: Rule = Rule {
    expected: "a length of time from 10ms to 5m, such as 500ms, 2s, or a number of seconds",
    check: |text| require(quantity::span_within(text, 10, 300_000)),
    pattern: Some(quantity::SPAN_PATTERN),
};

/// How long a job may take.
pub(super) static UP_TO_A_DAY: Rule = Rule {
    expected: "a length of time from 1s to 24h, such as 30s, 5m, 1h, or a number of seconds",
    check: |text| require(quantity::span_within(text, 1000, 86_400_000)),
    pattern: Some(quantity::SPAN_PATTERN),
};

/// How long browsers remember a setting.
pub(super) static UP_TO_TWO_YEARS: Rule = Rule {
    expected: "a length of time up to 2y, such as 1h, 180d, 1y, or a number of seconds",
    check: |text| require(quantity::span_within(text, 0, 2 * 365 * 86_400_000)),
    pattern: Some(quantity::SPAN_PATTERN),
};

/// Memory.
pub(super) static MEMORY: Rule = Rule {
    expected: "a size from 1M to 16T, such as 512M or 1G",
    check: |text| require(quantity::is_memory(text)),
    pattern: Some(r"^[0-9]+([KMGT](i?B)?)?$"),
};

/// The size of an application's logs: at least two segments, and at most what a search reads in a minute.
pub(super) static LOG_SIZE: Rule = Rule {
    expected: "a size from 8M to 10G, such as 100M or 1G",
    check: |text| require(quantity::memory_bytes(text).is_some_and(|bytes| (8 << 20..=10 << 30).contains(&bytes))),
    pattern: MEMORY.pattern,
};

/// The age of log lines. A segment covers up to a day, so a shorter limit would not hold.
pub(super) static LOG_AGE: Rule = Rule {
    expected: "a length of time from 1d to 1y, such as 30d",
    check: |text| require(quantity::span_within(text, 86_400_000, 365 * 86_400_000)),
    pattern: Some(quantity::SPAN_PATTERN),
};

/// Processor time.
pub(super) static CPU: Rule = Rule {
    expected: "a number of cores from 0.01 to 1024, such as 1.5",
    check: |text| require(quantity::is_cpu(text)),
    pattern: Some(r"^[0-9]+(\.[0-9]{1,3})?$"),
};

/// The value of a variable.
pub(super) static VARIABLE: Rule = Rule::new("the value of a variable", |text| check_length(text, TEXT_MAX_BYTES));

/// The result of a check that has nothing to add to `expected`: its error is empty.
pub(super) fn require(is_valid: bool) -> Result<(), String> {
    if is_valid { Ok(()) } else { Err(String::new()) }
}

fn check_length(text: &str, max: usize) -> Result<(), String> {
    if text.len() <= max {
        return Ok(());
    }
    Err(format!("it has {} bytes; at most {max} are allowed", text.len()))
}

fn is_label(text: &str) -> bool {
    !text.is_empty() && text.len() <= LABEL_MAX_BYTES && is_alphanumeric_or(text, "-+._")
}

fn check_runspec(text: &str) -> Result<(), String> {
    let Err(error) = Schedule::parse(text) else {
        return Ok(());
    };

    let suggestion = match error {
        ScheduleError::UnknownNickname => nearest(text.trim(), Schedule::nicknames()),
        ScheduleError::TooLong
        | ScheduleError::FieldCount { .. }
        | ScheduleError::Field { .. }
        | ScheduleError::NeverFires => None,
    };
    Err(match suggestion {
        Some(suggestion) => format!("did you mean `{suggestion}`?"),
        None => error.to_string(),
    })
}

fn check_timezone(text: &str) -> Result<(), String> {
    if Zone::parse(text).is_ok() {
        return Ok(());
    }
    Err(nearest_zone(text).map(|suggestion| format!("did you mean `{suggestion}`?")).unwrap_or_default())
}

fn document_root(text: &str) -> Result<(), String> {
    check_length(text, URI_MAX_BYTES)?;
    if text.is_empty() {
        return Err(String::new());
    }
    if text.starts_with('/') {
        return Err("it must be relative to the application".to_owned());
    }
    if text.split('/').any(|part| part == "..") {
        return Err("it must not leave the application with `..`".to_owned());
    }

    require(!text.contains(['\n', '\t', '\\']))
}

/// Directories that belong to the node's system or to the platform.
const RESERVED_PATHS: [&str; 19] = [
    "bin", "boot", "data", "dev", "etc", "gnu", "lib", "lib32", "lib64", "libx32", "nix", "proc", "root", "run",
    "sbin", "sys", "tmp", "usr", "var",
];

fn check_home(text: &str) -> Result<(), String> {
    check_length(text, LABEL_MAX_BYTES)?;
    let Some(path) = text.strip_prefix('/') else {
        return Err(String::new());
    };

    let mut parts = path.trim_end_matches('/').split('/');
    let is_plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains(['\n', '\t', ':']);
    require(parts.clone().all(is_plain))?;

    match parts.next() {
        Some(first) if RESERVED_PATHS.contains(&first) => Err(format!(
            "/{first} belongs to the node: choose a directory such as /app, /home/NAME, /opt/NAME, or /srv/NAME"
        )),
        _ => Ok(()),
    }
}

/// The hostname in the form that routes use: lower case, without a trailing dot.
pub(super) fn routed_hostname(text: &str) -> String {
    text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase()
}

fn check_hostname(text: &str) -> Result<(), String> {
    if HostPattern::parse(&routed_hostname(text)).is_ok() {
        return Ok(());
    }

    if text == "*" {
        return Err("a bare wildcard would receive the requests of all other applications".to_owned());
    }
    if text.contains("://") {
        return Err("it must not have a scheme".to_owned());
    }
    if text.contains(':') {
        return Err("it must not have a port".to_owned());
    }
    if text.contains('/') {
        return Err("it must not have a path".to_owned());
    }
    if !text.is_ascii() {
        return Err("write an international name in its ASCII form, which begins with xn--".to_owned());
    }

    Err(String::new())
}
