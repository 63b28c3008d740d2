//! Checks a cron that is added by command, with the rules and defaults of a manifest.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::application::{CronMethod, CronSpec, MissedPolicy, Overlap};
use crate::cron::{Schedule, Zone};
use crate::id::{CronName, InstanceTypeName};
use crate::launch::shell::find_shell_syntax;
use crate::manifest::cross_checks::describe_shell_syntax;
use crate::manifest::format::default;
use crate::manifest::quantity;
use crate::manifest::rule::{self, Rule};

/// A value of a new cron is not allowed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {what} is not valid: {reason}")]
pub struct NewCronError {
    what: &'static str,
    reason: String,
}

/// A request to add a cron. The fields have the same meanings and defaults as in a manifest.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewCron {
    /// The name.
    pub name: String,
    /// The schedule, such as `30 3 * * *`.
    pub runspec: String,
    /// The path to request with GET; give either this or `command`.
    pub uri: Option<String>,
    /// The command to run in a new instance.
    pub command: Option<String>,
    /// The instance type. If omitted, `web`, or else the first one that can run the cron.
    pub instance_type: Option<InstanceTypeName>,
    /// The IANA name of the schedule's time zone.
    pub timezone: Option<String>,
    /// The time limit of a run, such as `30m`.
    pub timeout: Option<String>,
}

impl NewCron {
    /// The cron with its defaults filled in.
    ///
    /// # Errors
    /// The first value that is not allowed.
    pub fn spec(&self) -> Result<CronSpec, NewCronError> {
        let uri = match (&self.uri, &self.command) {
            (Some(uri), None) => read("path", &rule::URI, uri, |uri| Some(uri.to_owned()))?,
            (None, Some(command)) => {
                check_command(command)?;
                String::new()
            }
            (Some(_), Some(_)) | (None, None) => {
                return Err(NewCronError { what: "cron", reason: "give either a `uri` or a `command`".to_owned() });
            }
        };
        let zone = self.timezone.as_deref().unwrap_or("UTC");

        Ok(CronSpec {
            name: read("name", &rule::CRON_NAME, &self.name, |text| CronName::parse(text).ok())?,
            runspec: read("schedule", &rule::RUNSPEC, &self.runspec, |text| Schedule::parse(text).ok())?,
            uri,
            command: self.command.clone(),
            username: None,
            password: None,
            method: CronMethod::Get,
            timezone: read("time zone", &rule::TIMEZONE, zone, |text| Zone::parse(text).ok())?,
            timeout: match &self.timeout {
                Some(text) => read("timeout", &rule::UP_TO_A_DAY, text, quantity::span)?,
                None => default::CRON_TIMEOUT,
            },
            overlap: Overlap::Forbid,
            missed: MissedPolicy::Skip,
            retries: default::CRON_RETRIES,
            lets_sleep: false,
        })
    }
}

/// Checks a command, and refuses shell syntax in it. A manifest only gets a notice for that, but a request has none.
fn check_command(command: &str) -> Result<(), NewCronError> {
    read("command", &rule::CRON_COMMAND, command, |_| Some(()))?;
    match find_shell_syntax(command).first() {
        None => Ok(()),
        Some(syntax) => Err(NewCronError { what: "command", reason: describe_shell_syntax(syntax, false) }),
    }
}

fn read<T>(what: &'static str, rule: &Rule, text: &str, parse: impl Fn(&str) -> Option<T>) -> Result<T, NewCronError> {
    (rule.check)(text).and_then(|()| parse(text).ok_or_else(String::new)).map_err(|mut reason| {
        if reason.is_empty() {
            reason = format!("expected {}", rule.expected);
        }
        NewCronError { what, reason }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_cron_is_validated_like_a_manifest_cron() {
        let valid_cron = NewCron {
            name: "clean".to_owned(),
            runspec: "@daily".to_owned(),
            command: Some("sh -c 'a && b'".to_owned()),
            ..NewCron::default()
        };
        let refusal = |change: fn(&mut NewCron)| {
            let mut cron = valid_cron.clone();
            change(&mut cron);
            cron.spec().unwrap_err().to_string()
        };

        assert_eq!(valid_cron.spec().unwrap().timeout, default::CRON_TIMEOUT);
        assert!(refusal(|cron| cron.runspec = "@dayly".into()).contains("`@daily`"));
        assert!(refusal(|cron| cron.timezone = Some("Mars".into())).contains("time zone"));
        assert!(refusal(|cron| cron.timeout = Some("2d".into())).contains("24h"));
        assert!(refusal(|cron| cron.command = Some("a && b".into())).contains("shell"));
        assert!(refusal(|cron| cron.uri = Some("/clean".into())).contains("either"));
        assert!(refusal(|cron| cron.name.clear()).contains("name"));
    }
}
