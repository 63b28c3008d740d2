//! Identifiers with their own types, so that they cannot be confused.
//!
//! Numeric IDs come from counters in the replicated state, start at 1, are never reused, and are plain JSON numbers.
//! Names are checked when they are parsed, so every existing name is valid.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::text::is_alphanumeric_or;

macro_rules! numeric_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
            JsonSchema,
        )]
        #[serde(transparent)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }

        impl FromStr for $name {
            type Err = NumberError;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self).map_err(|_| NumberError {
                    found: text.chars().take(NAME_EXCERPT_CHARACTERS).collect(),
                })
            }
        }
    };
}

/// The text is not an ID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{found}` is not a number such as 3")]
pub struct NumberError {
    /// The text, shortened to [`NAME_EXCERPT_CHARACTERS`].
    pub found: String,
}

/// True if both cluster IDs are known (not empty) and differ.
pub fn is_other_cluster(expected: &str, found: &str) -> bool {
    !expected.is_empty() && !found.is_empty() && expected != found
}

numeric_id!(
    /// The ID of a [`Workspace`](crate::workspace::Workspace).
    WorkspaceId
);
numeric_id!(
    /// The ID of an application; `application_id` in `PM_METADATA`.
    ApplicationId
);
numeric_id!(
    /// The ID of a version, unique across all applications; `version_id` in `PM_METADATA`.
    VersionId
);
numeric_id!(
    /// The ID of an instance; the value of `PM_INSTANCE`.
    InstanceId
);
numeric_id!(
    /// The ID of a node, never reused for another machine.
    NodeId
);
numeric_id!(
    /// The ID of a job.
    JobId
);
numeric_id!(
    /// The ID of a cron run, unique across all applications; the value of `PM-Cron-Run`.
    RunId
);
numeric_id!(
    /// The ID of a user's or program's token.
    TokenId
);
numeric_id!(
    /// The ID of a channel for notifications.
    ChannelId
);
numeric_id!(
    /// The ID of a log drain.
    LogDrainId
);
numeric_id!(
    /// The number of a version within its application: 1, 2, 3…
    VersionNumber
);
numeric_id!(
    /// The log index of a change.
    ///
    /// Generations only grow, so newer ones fence off older ones: a heart obeys only a newer assignment, and a router
    /// accepts only a newer table.
    Generation
);

/// The name is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind} `{found}` is not valid: expected {rule}")]
pub struct NameError {
    /// The kind of name.
    pub kind: &'static str,
    /// The text, shortened to [`NAME_EXCERPT_CHARACTERS`].
    pub found: String,
    /// What is expected, in words.
    pub rule: &'static str,
}

/// How many characters of an invalid name an error quotes.
pub const NAME_EXCERPT_CHARACTERS: usize = 80;

/// The longest DNS label (RFC 1035, section 2.3.4).
pub const LABEL_MAX_BYTES: usize = 63;

/// The longest name of a cron. Each is a key in the replicated state.
pub const CRON_NAME_MAX_BYTES: usize = 256;

/// The longest hostname in text form (RFC 1035, section 2.3.4).
pub const HOSTNAME_MAX_BYTES: usize = 253;

macro_rules! checked_name {
    ($(#[$doc:meta])* $name:ident, $kind:literal, $rule:literal, $check:expr) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(String);

        impl $name {
            /// Checks `text` against the rule for this kind of name.
            ///
            /// # Errors
            /// What was found, and what is expected.
            pub fn parse(text: &str) -> Result<Self, NameError> {
                let check: fn(&str) -> bool = $check;
                if check(text) {
                    Ok(Self(text.to_owned()))
                } else {
                    Err(NameError {
                        kind: $kind,
                        found: text.chars().take(NAME_EXCERPT_CHARACTERS).collect(),
                        rule: $rule,
                    })
                }
            }

            /// The name as written.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl TryFrom<String> for $name {
            type Error = NameError;

            fn try_from(text: String) -> Result<Self, NameError> {
                Self::parse(&text)
            }
        }

        impl FromStr for $name {
            type Err = NameError;

            fn from_str(text: &str) -> Result<Self, NameError> {
                Self::parse(text)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    };
}

checked_name!(
    /// The name of an application, as written in the manifest. Hostnames contain it in lower case.
    ApplicationName,
    "application name",
    "letters, digits, dots and hyphens, each part between dots a DNS label of at most 63 characters that does not \
     begin or end with a hyphen, at most 128 characters in all",
    |text| text.len() <= 128 && text.split('.').all(is_label)
);
checked_name!(
    /// The name of an instance type: one DNS label.
    InstanceTypeName,
    "instance type name",
    "one DNS label: letters, digits and inner hyphens, at most 63 characters",
    is_label
);
checked_name!(
    /// The short name of a workspace, which is part of hostnames: a DNS label in lower case.
    WorkspaceStub,
    "workspace stub",
    "one DNS label in lower case: letters, digits and inner hyphens, at most 63 characters",
    |text| is_label(text) && !text.bytes().any(|byte| byte.is_ascii_uppercase())
);
checked_name!(
    /// The name of a cron, unique within its instance type. Often it is the path that the cron requests.
    CronName,
    "cron name",
    "one line of at most 256 bytes that is not blank and has no control characters",
    |text| !text.trim().is_empty() && text.len() <= CRON_NAME_MAX_BYTES && !text.chars().any(char::is_control)
);
checked_name!(
    /// The name of a service within an application.
    ServiceName,
    "service name",
    "letters, digits, dots, hyphens and underscores, at most 128 characters",
    |text| !text.is_empty() && text.len() <= 128 && is_alphanumeric_or(text, "-._")
);
checked_name!(
    /// The dotted name of a plugin, such as `paasmaker.runtime.shell`.
    PluginName,
    "plugin name",
    "lower-case letters, digits, dots, hyphens and underscores, at most 128 characters",
    |text| !text.is_empty()
        && text.len() <= 128
        && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-._".contains(&byte))
);
checked_name!(
    /// A hostname or a wildcard (`*.example.com`), lower case, without a trailing dot.
    ///
    /// The bare wildcard `*` is refused, because it would shadow all other applications.
    HostPattern,
    "hostname",
    "DNS labels in lower case joined by dots, at most 253 characters; a wildcard is `*.` before at least one label",
    |text| {
        let name = text.strip_prefix("*.").unwrap_or(text);
        text.len() <= HOSTNAME_MAX_BYTES
            && name.split('.').all(is_host_label)
            && !name.bytes().any(|byte| byte.is_ascii_uppercase())
    }
);

impl ApplicationName {
    /// True if `text` names the same application. Names are not case-sensitive, because hostnames are not.
    pub fn is_same(&self, text: &str) -> bool {
        self.0.eq_ignore_ascii_case(text)
    }
}

/// Lets a map of hostnames be searched by text.
impl std::borrow::Borrow<str> for HostPattern {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl HostPattern {
    /// True for `*.example.com`.
    pub fn is_wildcard(&self) -> bool {
        self.0.starts_with("*.")
    }
}

fn is_label(text: &str) -> bool {
    is_host_label(text) && !text.contains('_')
}

/// Real hostnames contain underscores, although RFC 952 does not allow them.
fn is_host_label(text: &str) -> bool {
    !text.is_empty()
        && text.len() <= LABEL_MAX_BYTES
        && !text.starts_with('-')
        && !text.ends_with('-')
        && is_alphanumeric_or(text, "-_")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn non_numeric_id_is_quoted_in_the_error() {
        assert_eq!("12".parse(), Ok(JobId(12)));
        for bad in ["", "x", "-1", "1.5", "18446744073709551616"] {
            let error = bad.parse::<JobId>().unwrap_err();
            assert_eq!(error.to_string(), format!("`{bad}` is not a number such as 3"));
        }
    }

    #[test]
    fn application_names_are_case_insensitive() {
        let name = ApplicationName::parse("My.App").unwrap();

        assert!(name.is_same("my.app") && name.is_same("MY.APP"));
        assert!(!name.is_same("my-app"));
        assert_eq!(name.as_str(), "My.App");
    }

    #[test]
    fn names_are_validated() {
        assert!(ApplicationName::parse("foo.Example-1").is_ok());
        for bad in ["", "a_b", "-a", "a-", "a..b", ".a", "a/b", "../x", "a b", "é", "$(id)"] {
            assert!(ApplicationName::parse(bad).is_err(), "{bad}");
        }

        assert!(HostPattern::parse("*.example.com").is_ok());
        for bad in ["*", "*.", "a.*.b", "Example.com", "a.com.", "*a.com", "a:80"] {
            assert!(HostPattern::parse(bad).is_err(), "{bad}");
        }

        assert!(WorkspaceStub::parse("Test").is_err());
    }
}
