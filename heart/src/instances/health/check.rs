//! The health check of an instance: requests its health path or runs its image's command, and describes what is wrong.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::application::HealthSpec;
use common::application::image::HealthCommand;
use common::assignment::AssignedInstance;

use super::command::{CommandFailure, CommandProbe};
use super::probe::Probe;
use crate::machine::directories::WorkDirectory;
use crate::packages::image::saved_config;
use crate::process::environment;
use crate::process::runs::Runs;
use crate::process::shim::Secrets;
use crate::process::shim::log::{Masker, Masks};

/// How many characters of a response to show: the first line of most error pages.
const SHOWN_MAX: usize = 200;

/// The health check of an instance.
#[derive(Clone, Debug)]
pub(crate) struct HealthCheck {
    /// The path and its rules.
    pub(crate) spec: HealthSpec,
    /// The command that replaces the path.
    command: Option<CommandProbe>,
    /// The `Host` header of its requests.
    hostname: Option<String>,
    /// The secrets to mask in error pages.
    secrets: Secrets,
    /// The masks for these secrets, made for the first error page.
    masks: Arc<OnceLock<Option<Arc<Masks>>>>,
}

impl HealthCheck {
    /// The health check of an instance; none if its manifest has no health path.
    pub(super) fn of(assigned: &AssignedInstance) -> Option<Self> {
        assigned.health.clone().map(|spec| Self {
            spec,
            command: None,
            hostname: assigned.hostname.clone(),
            secrets: environment::secrets_of(assigned),
            masks: Arc::default(),
        })
    }

    /// The health check of an instance's image; none if it has none.
    pub(super) fn for_image(assigned: &AssignedInstance, directory: &WorkDirectory, runs: &Runs) -> Option<Self> {
        let image = assigned.runtime.image()?;
        let configured = image
            .health
            .clone()
            .map(|check| HealthCommand { arguments: image.container.mark_arguments(check.arguments), ..check });
        let check = configured
            .or_else(|| saved_config(directory).ok()?.health())
            .filter(|check| !check.arguments.is_empty())?;

        Some(Self {
            spec: HealthSpec {
                path: String::new(),
                interval: check.interval,
                timeout: check.timeout,
                unhealthy_after: check.retries,
                restart_after: 0,
            },
            command: Some(CommandProbe {
                arguments: check.arguments,
                directory: directory.clone(),
                runs: runs.clone(),
            }),
            hostname: None,
            secrets: environment::secrets_of(assigned),
            masks: Arc::default(),
        })
    }

    /// Sends one request. An error is a sentence that says what is wrong.
    pub(super) async fn run(&self, address: SocketAddr, timeout: Duration) -> Result<(), String> {
        if let Some(command) = &self.command {
            return command.run(&self.secrets, timeout).await.map_err(|CommandFailure { ending, output }| {
                let excerpt = self.summarize(&output);
                let colon = if excerpt.is_empty() { "" } else { ": " };
                format!("the image's health check {ending}{colon}{excerpt}")
            });
        }

        let probe = Probe { address, hostname: self.hostname.as_deref(), path: &self.spec.path };
        let problem = match tokio::time::timeout(timeout, probe.send()).await {
            Ok(Ok(response)) if response.status < 400 => return Ok(()),
            Ok(Ok(response)) => {
                let check = self.clone();
                let summarize = move || check.summarize(&response.prefix);
                let excerpt = host::spawn_blocking(summarize).await.unwrap_or_default();
                let colon = if excerpt.is_empty() { "" } else { ": " };
                format!("answered with status {}{colon}{excerpt}", response.status)
            }
            Ok(Err(error)) => format!("did not answer: {error}"),
            Err(_) => format!("did not answer within {}", self.spec.timeout),
        };
        Err(format!("the health path {} {problem}", self.spec.path))
    }

    /// The beginning of a response in one line, without secrets.
    fn summarize(&self, prefix: &[u8]) -> String {
        let masks = self.masks.get_or_init(|| Masks::of(self.secrets.masked()).map(Arc::new));
        excerpt(masks.clone(), prefix)
    }
}

pub(super) fn excerpt(masks: Option<Arc<Masks>>, prefix: &[u8]) -> String {
    let mut bytes = Vec::new();
    match masks.map(Masker::new) {
        Some(mut masker) => {
            masker.push(prefix, &mut bytes);
            masker.finish(&mut bytes);
        }
        None => bytes.extend_from_slice(prefix),
    }

    let text = String::from_utf8_lossy(&bytes).replace(char::is_control, " ");
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ").chars().take(SHOWN_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    #[test]
    fn error_pages_are_shown_in_one_line_and_without_secrets() {
        let mut assigned = samples::instance(1);
        assigned.env = [("KEY".to_owned(), "open-sesame-4711".to_owned())].into();
        assigned.secrets = ["KEY".to_owned()].into();
        let check = HealthCheck {
            command: None,
            spec: samples::health(),
            hostname: None,
            secrets: environment::secrets_of(&assigned),
            masks: Arc::default(),
        };

        let summary = check.summarize(b"<h1>\r\n  No \x1b[1mopen-sesame-4711\xff</h1>");

        assert_eq!(summary, "<h1> No \u{2022}\u{2022}\u{2022}\u{fffd}</h1>");
        assert_eq!(check.summarize(&[b'x'; 999]).len(), SHOWN_MAX);
    }
}
