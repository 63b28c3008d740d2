//! The errors that users see: what was tried, why it failed, and what to do next.
//!
//! Formats an error as text or as one JSON object, and converts errors of the API. Exit codes other than "failed" are
//! decided elsewhere.

mod cause;
mod passwords;

use std::fmt::Write as _;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::{fmt, io};

use common::api::ProblemCode;
use common::api::comparison::{Difference, describe_warnings};
use common::api::stories::{JobStory, NextStep};
use common::id::JobId;
use common::job::JobFailure;
use common::manifest::{Fault, render_faults};
use host::{error_chain, printable};
use pacemaker_client::ROUTER_ANSWERED;
use serde::Serialize;

pub use cause::cause_of;
pub(crate) use passwords::{mask_strings, mask_url_passwords};

/// The lines of output that are shown with an error, so that everything fits on a screen.
const OUTPUT_LINES_SHOWN: usize = 20;

/// Codes of failures that are not problems reported by the API.
pub mod code {
    /// The command line is invalid.
    pub const USAGE: &str = "usage";
    /// No pacemaker can be reached, or a transfer has lost its connection.
    pub const UNREACHABLE: &str = "unreachable";
    /// The user is not logged in.
    pub const NOT_LOGGED_IN: &str = "not_logged_in";
    /// This machine has not joined a cluster.
    pub const NOT_JOINED: &str = "not_joined";
    /// The join token is invalid.
    pub const TOKEN_INVALID: &str = "token_invalid";
    /// The address belongs to another cluster than expected.
    pub const OTHER_CLUSTER: &str = "other_cluster";
    /// The configuration file or a setting is invalid.
    pub const CONFIGURATION_INVALID: &str = "configuration_invalid";
    /// The manifest has faults.
    pub const MANIFEST_INVALID: &str = "manifest_invalid";
    /// A file could not be read or written.
    pub const FILE: &str = "file";
    /// A project needs variables that only its user knows.
    pub const VARIABLES_MISSING: &str = "variables_missing";
    /// Today's rules would change an application in a way that its owner must accept.
    pub const PLAN_CHANGED: &str = "plan_changed";
    /// The job failed.
    pub const JOB_FAILED: &str = "job_failed";
    /// A run of a cron did not succeed.
    pub const CRON_FAILED: &str = "cron_failed";
    /// The commit is already current.
    pub const UNCHANGED: &str = "unchanged";
    /// A change that cannot be undone was not confirmed.
    pub const NOT_CONFIRMED: &str = "not_confirmed";
    /// The cluster has problems.
    pub const PROBLEMS: &str = "problems";
    /// The user pressed Ctrl-C.
    pub const INTERRUPTED: &str = "interrupted";
    /// A user aborted the job.
    pub const JOB_ABORTED: &str = "job_aborted";
    /// The name does not exist.
    pub const NOT_FOUND: &str = "not_found";
    /// A port or a directory is in use.
    pub const IN_USE: &str = "in_use";
    /// The verb needs a part of `pm` that the client alone does not have.
    pub const NEEDS_LINUX: &str = "needs_linux";
    /// Anything else.
    pub const FAILED: &str = "failed";
}

/// The result of a verb, or of one of its steps.
pub type CommandResult<T = ()> = Result<T, CommandError>;

/// An error of a verb. It is boxed to keep `Result` small.
#[derive(Clone, Debug)]
pub struct CommandError(Box<ErrorDetails>);

/// Everything known about an error.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize)]
pub struct ErrorDetails {
    /// A stable code, for programs.
    pub code: String,
    /// The failed action, which completes "could not …".
    #[serde(rename = "doing")]
    pub action: String,
    /// Why it failed, in sentences.
    #[serde(rename = "why")]
    pub reason: String,
    /// The next step.
    pub next: Option<String>,
    /// The last lines that the failed program printed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) output: String,
    /// True if that output is already on the screen.
    #[serde(skip)]
    pub(crate) is_output_shown: bool,
    /// The faults of a file, such as a manifest.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) faults: Vec<Fault>,
    /// The faults as text, each with its line of the file.
    #[serde(skip)]
    pub rendered: String,
    /// The job that failed.
    pub(crate) job: Option<JobId>,
    /// The failure of that job.
    pub(crate) failure: Option<JobFailure>,
    /// The facts that the job began with.
    #[serde(flatten)]
    pub(crate) story: JobStory,
    /// The commands that help after it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) next_steps: Vec<NextStep>,
    /// The exit code of the process.
    #[serde(skip)]
    pub(crate) exit_code: u8,
    /// True if everything has been printed already, and only the exit code is missing.
    #[serde(skip)]
    pub(crate) is_reported: bool,
}

/// The exit code of a failure.
const EXIT_FAILED: u8 = 1;
/// The exit code if the request succeeded, but the result is bad; 2 means wrong usage.
const EXIT_PROBLEMS: u8 = 3;

impl CommandError {
    /// An error without a more specific code.
    pub fn failed(action: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::new(code::FAILED, action, reason)
    }

    /// An error in the arguments.
    pub fn usage(action: impl Into<String>, reason: impl Into<String>) -> Self {
        Self::new(code::USAGE, action, reason)
    }

    /// An error without advice.
    pub fn new(code: &str, action: impl Into<String>, reason: impl Into<String>) -> Self {
        Self(Box::new(ErrorDetails {
            code: code.to_owned(),
            action: action.into(),
            reason: reason.into(),
            exit_code: EXIT_FAILED,
            ..ErrorDetails::default()
        }))
    }

    /// The request succeeded, but its result, which has been printed, shows problems.
    pub fn problems_found() -> Self {
        let mut error =
            Self::new(code::PROBLEMS, "find everything well", "there are problems").exit_code(EXIT_PROBLEMS);
        error.is_reported = true;
        error
    }

    /// The user's command ended with this code, and has printed its own errors.
    pub(crate) fn silent_exit(exit_code: u8) -> Self {
        let mut error = Self::new(code::FAILED, "succeed", "the command failed");
        error.exit_code = exit_code;
        error.is_reported = true;
        error
    }

    /// A failure to read or write something on this machine.
    pub fn file(action: impl Into<String>, error: &io::Error) -> Self {
        Self::new(code::FILE, action, cause::reason(error))
    }

    /// One of our own files was changed by someone else.
    pub fn damaged(action: impl Into<String>, error: &serde_json::Error) -> Self {
        let reason = format!("the file is damaged on line {}: pm did not write this", error.line());
        Self::new(code::FILE, action, reason)
    }

    /// The faults of a file that a person wrote, each with its line of `text`.
    pub fn faults(code: &str, action: impl Into<String>, path: &Path, text: &str, faults: Vec<Fault>) -> Self {
        let path = path.display().to_string();
        let count = match faults.len() {
            1 => "1 fault".to_owned(),
            several => format!("{several} faults"),
        };
        let mut error = Self::new(code, action, format!("{path} has {count}"));
        error.rendered = render_faults(&path, text, &faults);
        error.faults = faults;
        error
    }

    /// Sets what to do next.
    #[must_use]
    pub fn next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }

    /// Adds a sentence to the advice if the error is that no leader could be reached.
    pub(crate) fn without_leader(self, sentence: &str) -> Self {
        match &self.next {
            Some(next) if self.code == code::UNREACHABLE || self.code == ProblemCode::NoLeader => {
                let next = format!("{next}. {sentence}");
                self.next(next)
            }
            _ => self,
        }
    }

    /// Sets the job that failed.
    #[must_use]
    pub(crate) fn job(mut self, job: JobId) -> Self {
        self.job = Some(job);
        self
    }

    /// Sets an exit code other than 1.
    #[must_use]
    pub(crate) fn exit_code(mut self, exit_code: u8) -> Self {
        self.exit_code = exit_code;
        self
    }

    /// A transfer that had begun, and has lost its connection.
    pub(crate) fn broken_transfer(action: impl Into<String>, url: &str) -> Self {
        Self::new(code::UNREACHABLE, action, format!("the transfer broke off: the connection to {url} was lost"))
            .next("try again; if it breaks again, check your network and `pm cluster status`")
    }

    /// An error that the API reported, or a failure to reach it.
    pub fn api(action: impl Into<String>, url: &str, error: &pacemaker_client::Error) -> Self {
        if matches!(error, pacemaker_client::Error::Broken { .. }) {
            return Self::broken_transfer(action, url);
        }
        if let pacemaker_client::Error::Input { source, .. } = error {
            return Self::new(code::FILE, action, format!("could not read the input: {}", cause::reason(source)));
        }
        if let Some(problem) = error.problem()
            && problem.code == ROUTER_ANSWERED
        {
            let reason = format!("{url} is a router, not the API");
            return Self::new(ROUTER_ANSWERED, action, reason)
                .next("use the port of the API, which is 4250 by default");
        }
        if let Some(problem) = error.problem()
            && error.is_unreachable()
        {
            // A pacemaker responded, but cannot do this now.
            return Self::new(&problem.code, action, problem.message())
                .next("try again; `pm cluster status` shows what is wrong. Applications keep running in the meantime");
        }
        if error.is_unreachable() {
            let cause = cause_of(error);
            let next = if cause == cause::UNTRUSTED_AUTHORITY_CAUSE {
                format!(
                    "log in with `pm login {url} --ca FILE`. FILE is the ca.pem of any node or, for a router, the \
                     output of `pm domain cert root`"
                )
            } else if is_remote(url) {
                "check your connection, and that the machine runs its agent (`systemctl status paasmaker`), \
                 and try again"
                    .to_owned()
            } else {
                "start a cluster on this machine with `pm dev`, or choose yours with --url or `pm login URL`".to_owned()
            };
            let reason = format!("could not reach a pacemaker at {url}: {cause}");
            return Self::new(code::UNREACHABLE, action, reason).next(next);
        }

        let Some(problem) = error.problem() else {
            return Self::new(code::FAILED, action, error_chain(error));
        };
        if let Some(dry_run) = &problem.dry_run {
            return Self::needs_consent(action, &dry_run.comparison);
        }
        let mut result = Self::new(&problem.code, action, problem.message());
        result.faults.clone_from(&problem.faults);
        result.next = if problem.code == ProblemCode::LoginRefused {
            // The message already says what to do.
            None
        } else if problem.code == ProblemCode::PathNotFound {
            Some("the cluster may run an older pm than this one: upgrade it".to_owned())
        } else if problem.code == ProblemCode::Forbidden {
            Some("ask an administrator for a role (`pm user role`), or log in with another token".to_owned())
        } else if problem.status == 401 || problem.status == 403 {
            Some(format!("log in again: `pm login {url}`, with --user NAME or --token-stdin; or set PM_TOKEN"))
        } else {
            None
        };
        result
    }

    /// The cluster's refusal of a change whose warnings the user has not agreed to.
    fn needs_consent(action: impl Into<String>, comparison: &[Difference]) -> Self {
        let reason = format!("it needs your consent: {}", describe_warnings(comparison));
        let next = if comparison.iter().any(Difference::is_question_about_files) {
            "decide about the files as the warning says, and try again"
        } else {
            "nothing was changed; to agree, run the command again with --yes"
        };

        let mut error = Self::new(ProblemCode::ConsentRequired.as_str(), action, reason).next(next);
        error.story.comparison = comparison.to_vec();
        error
    }

    /// Replaces the advice to add `--yes`, for a change that the user did not start with a verb that has this flag.
    #[must_use]
    pub fn consent_with(self, command: &str) -> Self {
        if self.code == ProblemCode::ConsentRequired { self.next(format!("to agree, run `{command}`")) } else { self }
    }

    /// The error as text, for people.
    pub fn human(&self) -> String {
        let mut text = format!("error: could not {}\n", printable(&self.action));
        for (index, line) in printable(&self.reason).lines().enumerate() {
            let label = if index == 0 { "why: " } else { "     " };
            text.push_str("  ");
            text.push_str(label);
            text.push_str(line);
            text.push('\n');
        }

        if self.rendered.is_empty() {
            for fault in &self.faults {
                writeln!(
                    text,
                    "    line {}, column {}: {}: {}",
                    fault.line,
                    fault.column,
                    printable(&fault.path),
                    printable(&fault.message)
                )
                .expect("writing to a String cannot fail");
            }
        } else {
            text.push_str(&printable(&self.rendered));
            if !text.ends_with('\n') {
                text.push('\n');
            }
        }

        if !self.output.is_empty() && !self.is_output_shown {
            text.push_str("  its last output:\n");
            let output = printable(&self.output);
            let lines: Vec<&str> = output.lines().collect();
            for line in &lines[lines.len().saturating_sub(OUTPUT_LINES_SHOWN)..] {
                text.push_str("    | ");
                text.push_str(line);
                text.push('\n');
            }
        }

        if let Some(next) = &self.next {
            text.push_str("  next: ");
            text.push_str(next);
            text.push('\n');
        }
        mask_url_passwords(&text)
    }

    /// The error as a JSON object, for programs.
    pub fn json(&self) -> String {
        let mut error = serde_json::json!({ "error": *self.0 });
        mask_strings(&mut error, &mask_url_passwords);
        format!("{error}\n")
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("could not {}: {}", self.action, self.reason);
        f.write_str(&mask_url_passwords(&text))
    }
}

impl std::error::Error for CommandError {}

impl Deref for CommandError {
    type Target = ErrorDetails;

    fn deref(&self) -> &ErrorDetails {
        &self.0
    }
}

impl DerefMut for CommandError {
    fn deref_mut(&mut self) -> &mut ErrorDetails {
        &mut self.0
    }
}

/// True unless a URL points to this machine, where `pm dev` could run.
fn is_remote(url: &str) -> bool {
    let Ok(url) = reqwest::Url::parse(url) else {
        return false;
    };
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    match host.parse::<std::net::IpAddr>() {
        Ok(address) => !address.is_loopback(),
        Err(_) => host.rsplit('.').next() != Some("localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// S6
    #[test]
    fn only_an_address_of_this_machine_could_be_pm_dev() {
        let urls = [
            "http://127.0.0.1:4250",
            "http://[::1]:4250",
            "http://paasmaker.localhost",
            "https://203.0.113.7:4250",
            "https://pm.example.test",
        ];

        assert_eq!(urls.map(is_remote), [false, false, false, true, true]);
    }

    #[test]
    fn error_shows_the_action_reason_and_next_step() {
        let mut error =
            CommandError::new(code::JOB_FAILED, "deploy `hello`", "step start: exited").next("pm why job:3");
        error.output = "one\u{1b}[2J\ntwo".to_owned();

        let text = error.human();

        assert!(text.starts_with("error: could not deploy `hello`\n  why: step start: exited\n"));
        assert!(text.contains("    | one\u{fffd}[2J\n    | two\n"));
        assert!(text.ends_with("  next: pm why job:3\n"));
        let json: serde_json::Value = serde_json::from_str(&error.json()).unwrap();
        assert_eq!(json["error"]["code"], "job_failed");
    }
}
