//! The settings that users can give a managed server: checks them, and converts them to the server's own notation.
//!
//! A release has the settings as users wrote them, in its manifest and its overrides. To read how they reach a server,
//! read `pacemaker_core::managed_servers::settings`.

mod tables;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{MYSQL, POSTGRES, REDIS, server};
use crate::manifest::excerpt::excerpt;
use crate::manifest::quantity;
use crate::size::ByteSize;
use crate::time::Span;

/// The variable with a server's [`AssignedSettings`], as JSON.
pub const SETTINGS_VARIABLE: &str = "SERVER_SETTINGS";
/// The most connections of a PostgreSQL or a MariaDB.
pub const MAX_CONNECTIONS: &str = "max_connections";
/// The default of [`MAX_CONNECTIONS`]. During a deployment, two releases have connections.
pub const DEFAULT_CONNECTIONS: &str = "200";
/// The cache of a PostgreSQL.
pub const SHARED_BUFFERS: &str = "shared_buffers";
/// The memory limit of a Redis.
pub const MAX_MEMORY: &str = "maxmemory";
/// The keys that a Redis evicts at its memory limit.
pub const EVICTION_POLICY: &str = "maxmemory-policy";

/// The value that turns a limit off.
pub const UNLIMITED: &str = "0";

/// Values by the server's own names, in its own notation. They never contain quotes or spaces.
pub type SettingValues = BTreeMap<String, String>;

/// The settings that a server should have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AssignedSettings {
    /// The number of this change; 0 for a server that never had settings.
    pub revision: u64,
    /// The values that replace defaults.
    pub values: SettingValues,
}

/// The progress of a change of settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingsProgress {
    /// The server does not have them yet.
    Pending,
    /// The server runs with them.
    Applied,
    /// The server cannot run with them, for this reason.
    Refused(String),
}

/// A kind of managed server that has settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// PostgreSQL.
    Postgres,
    /// MariaDB.
    MariaDb,
    /// Redis or Valkey.
    Redis,
}

/// A setting that users can change.
#[derive(Debug)]
pub struct Setting {
    /// The server's own name for it.
    pub name: &'static str,
    /// True if the server must restart for a new value.
    pub needs_restart: bool,
    /// The value without a setting, in the server's notation. None if it depends on the machine.
    pub default: Option<&'static str>,
    format: ValueFormat,
}

/// The values that a setting accepts.
#[derive(Debug)]
enum ValueFormat {
    Count(RangeInclusive<u64>),
    Bytes(RangeInclusive<u64>),
    Milliseconds(RangeInclusive<u64>),
    Word(&'static [&'static str]),
    /// Any of these characters.
    Flags(&'static str),
}

/// Why a setting is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// The platform depends on the setting.
    #[error("`{name}` cannot be changed, because {reason}")]
    Fixed {
        /// The setting.
        name: &'static str,
        /// The promise that depends on it.
        reason: &'static str,
    },
    /// The setting is not in the list.
    #[error("{name} is not a setting that can be changed; the settings are {known}")]
    Unknown {
        /// The name that was given, in quotes.
        name: String,
        /// The names of all settings.
        known: String,
    },
    /// The value does not fit the setting.
    #[error("{value} is not a value for `{name}`; expected {expected}")]
    InvalidValue {
        /// The setting.
        name: &'static str,
        /// The value that was given, in quotes.
        value: String,
        /// The values that the setting accepts.
        expected: String,
    },
}

/// The spelling in which names are compared. Servers differ in their use of hyphens and underscores.
pub fn canonical_name(name: &str) -> String {
    name.trim().to_ascii_lowercase().replace('-', "_")
}

impl Engine {
    /// The engine of a service's managed server. None if it has no server, or no settings.
    pub fn of(plugin: &str) -> Option<Self> {
        match server(plugin)?.shared {
            POSTGRES => Some(Self::Postgres),
            MYSQL => Some(Self::MariaDb),
            REDIS => Some(Self::Redis),
            _ => None,
        }
    }

    /// The settings that users can change, in the order in which they are applied.
    pub const fn settings(self) -> &'static [Setting] {
        match self {
            Self::Postgres => tables::POSTGRES,
            Self::MariaDb => tables::MARIADB,
            Self::Redis => tables::REDIS,
        }
    }

    /// Checks a setting as a user wrote it. Returns the server's own name and value.
    ///
    /// # Errors
    /// If the setting cannot be changed, or the value does not fit it.
    pub fn check(self, name: &str, text: &str) -> Result<(&'static str, String), SettingError> {
        let setting = self.find(name)?;
        let text = text.trim();
        let is_optional_limit = setting.default == Some(UNLIMITED);
        if is_optional_limit && (text == UNLIMITED || text.eq_ignore_ascii_case("off")) {
            return Ok((setting.name, UNLIMITED.to_owned()));
        }

        let value = setting.format.convert(self, text).ok_or_else(|| {
            let alternative = if is_optional_limit { ", or `off`" } else { "" };
            let expected = format!("{}{alternative}", setting.format.describe(self));
            SettingError::InvalidValue { name: setting.name, value: excerpt(text), expected }
        })?;
        Ok((setting.name, value))
    }

    /// The settings whose change from `old` to `new` restarts the server.
    pub fn restart_causes(self, old: &SettingValues, new: &SettingValues) -> Vec<&'static str> {
        self.settings()
            .iter()
            .filter(|setting| setting.needs_restart && setting.value_in(old) != setting.value_in(new))
            .map(|setting| setting.name)
            .collect()
    }

    /// The name and the value of every setting, including the known defaults.
    pub fn with_defaults(self, values: &SettingValues) -> Vec<(&'static str, &str)> {
        self.settings().iter().filter_map(|setting| Some((setting.name, setting.value_in(values)?))).collect()
    }

    fn find(self, name: &str) -> Result<&'static Setting, SettingError> {
        let wanted = canonical_name(name);
        if let Some(setting) = self.settings().iter().find(|setting| canonical_name(setting.name) == wanted) {
            return Ok(setting);
        }

        for &(names, reason) in tables::fixed(self) {
            if let Some(name) = names.split(' ').find(|name| canonical_name(name) == wanted) {
                return Err(SettingError::Fixed { name, reason });
            }
        }

        let known: Vec<&str> = self.settings().iter().map(|setting| setting.name).collect();
        Err(SettingError::Unknown { name: excerpt(name), known: known.join(", ") })
    }
}

impl Setting {
    fn value_in<'a>(&self, values: &'a SettingValues) -> Option<&'a str> {
        values.get(self.name).map(String::as_str).or(self.default)
    }
}

impl ValueFormat {
    /// The value in the server's notation. None if the text is not valid.
    fn convert(&self, engine: Engine, text: &str) -> Option<String> {
        let is_postgres = engine == Engine::Postgres;
        // PostgreSQL's users may mean pages, kilobytes or milliseconds by a plain number.
        let is_ambiguous = is_postgres && text.bytes().all(|byte| byte.is_ascii_digit());
        let compact = text.replace(' ', "").to_ascii_lowercase();

        match self {
            Self::Count(range) => {
                text.parse::<u64>().ok().filter(|count| range.contains(count)).map(|count| count.to_string())
            }
            Self::Bytes(_) | Self::Milliseconds(_) if is_ambiguous => None,
            Self::Bytes(range) => {
                let size = compact.replace("ib", "b").to_ascii_uppercase();
                let bytes = quantity::memory_bytes(&size).filter(|bytes| range.contains(bytes))?;
                Some(if is_postgres { format!("{bytes}B") } else { bytes.to_string() })
            }
            Self::Milliseconds(range) => {
                let span = quantity::span(&compact.replace("min", "m")).filter(|span| range.contains(&span.0))?;
                if is_postgres {
                    return Some(format!("{}ms", span.0));
                }
                let duration = span.duration();
                (duration.subsec_millis() == 0).then(|| duration.as_secs().to_string())
            }
            Self::Word(words) => {
                let word = match compact.as_str() {
                    "true" | "yes" => "on",
                    "false" | "no" => "off",
                    word => word,
                };
                words
                    .iter()
                    .find(|known| canonical_name(known) == canonical_name(word))
                    .map(|known| (*known).to_owned())
            }
            Self::Flags(flags) => {
                let is_valid = text.len() <= flags.len() && text.chars().all(|flag| flags.contains(flag));
                is_valid.then(|| text.to_owned())
            }
        }
    }

    /// The valid values, to complete "expected …".
    fn describe(&self, engine: Engine) -> String {
        match self {
            Self::Count(range) => format!("a number from {} to {}", range.start(), range.end()),
            Self::Bytes(range) => {
                format!("a size such as 64MB, from {} to {}", ByteSize(*range.start()), ByteSize(*range.end()))
            }
            Self::Milliseconds(range) => {
                let noun = if engine == Engine::Postgres { "a duration" } else { "whole seconds" };
                format!("{noun} such as 90s, from {} to {}", Span(*range.start()), Span(*range.end()))
            }
            Self::Word(words) => format!("one of {}", words.join(", ")),
            Self::Flags(flags) => format!("some of the characters `{flags}`"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_accepted_as_people_write_them() {
        for (engine, name, text, value) in [
            (Engine::Postgres, "Max-Connections", " 400", "400"),
            (Engine::Postgres, "shared_buffers", "1 GiB", "1073741824B"),
            (Engine::Postgres, "work_mem", "4096kB", "4194304B"),
            (Engine::Postgres, "statement_timeout", "2min", "120000ms"),
            (Engine::Postgres, "statement_timeout", "OFF", "0"),
            (Engine::Postgres, "jit", "false", "off"),
            (Engine::MariaDb, "max_statement_time", "30", "30"),
            (Engine::Redis, "maxmemory", "256mb", "268435456"),
            (Engine::Redis, "maxmemory_policy", "ALLKEYS_LRU", "allkeys-lru"),
            (Engine::Redis, "notify-keyspace-events", "Ex", "Ex"),
        ] {
            assert_eq!(engine.check(name, text).unwrap().1, value, "{name}={text}");
        }
    }

    #[test]
    fn wrong_and_ambiguous_values_are_refused() {
        for (engine, name, text) in [
            (Engine::Postgres, "max_connections", "5"),
            (Engine::Postgres, "max_connections", "400\nfsync=off"),
            (Engine::Postgres, "statement_timeout", "30000"),
            (Engine::Postgres, "shared_buffers", "off"),
            (Engine::MariaDb, "max_statement_time", "1500ms"),
            (Engine::Redis, "maxmemory", ""),
            (Engine::Redis, "notify-keyspace-events", "E x"),
        ] {
            let outcome = engine.check(name, text);

            assert!(matches!(outcome, Err(SettingError::InvalidValue { .. })), "{name}={text}: {outcome:?}");
        }
    }

    #[test]
    fn setting_that_a_promise_rests_on_is_refused_with_the_reason() {
        let fixed = Engine::Postgres.check("fsync", "off").unwrap_err().to_string();
        let unknown = Engine::Redis.check("max_memory", "1G").unwrap_err().to_string();

        assert!(fixed.contains("acknowledged writes must survive a power cut"), "{fixed}");
        assert!(unknown.contains("the settings are maxmemory-policy, maxmemory"), "{unknown}");
    }

    #[test]
    fn only_a_new_value_of_some_settings_restarts_a_server() {
        let causes = |name: &str, value: &str| {
            let new = SettingValues::from([(name.to_owned(), value.to_owned())]);
            Engine::Postgres.restart_causes(&SettingValues::new(), &new)
        };

        assert_eq!(causes(MAX_CONNECTIONS, "400"), [MAX_CONNECTIONS]);
        assert!(causes(MAX_CONNECTIONS, DEFAULT_CONNECTIONS).is_empty());
        assert!(causes("statement_timeout", "5000ms").is_empty());
    }
}
