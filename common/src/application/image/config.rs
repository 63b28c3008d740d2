//! The configuration of an image, as registries and builders store it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::application::StopSignal;
use crate::time::Span;

/// The ports that most likely serve HTTP, the most likely first.
const COMMON_PORTS: [u16; 5] = [80, 8080, 3000, 8000, 5000];

/// The ports of other protocols that images often have: SSH, mail, DNS, HTTPS, MQTT, databases and queues.
const OTHER_PORTS: [u16; 19] =
    [21, 22, 25, 53, 443, 465, 587, 1025, 1883, 2222, 3306, 5432, 5672, 6379, 8443, 9443, 11211, 22000, 27017];

/// False for a port that is known to serve another protocol than plain HTTP.
pub fn is_http_port(port: u16) -> bool {
    !OTHER_PORTS.contains(&port)
}

/// A command that checks an instance's health from inside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HealthCommand {
    /// The program and its arguments.
    pub arguments: Vec<String>,
    /// The time between two checks.
    pub interval: Span,
    /// The time limit of one check.
    pub timeout: Span,
    /// The number of failures in a row after which the instance stops getting requests.
    pub retries: u32,
}

/// Docker's defaults.
impl Default for HealthCommand {
    fn default() -> Self {
        Self { arguments: Vec::new(), interval: Span::seconds(30), timeout: Span::seconds(30), retries: 3 }
    }
}

/// The parts of an image's configuration that matter here.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct ImageConfig {
    /// The processor, in Go's words: `amd64`, `arm64`.
    #[serde(default)]
    pub architecture: String,
    #[serde(default)]
    config: Option<ProcessConfig>,
}

/// Docker writes null for every missing value.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ProcessConfig {
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    env: Option<Vec<String>>,
    working_dir: Option<String>,
    user: Option<String>,
    stop_signal: Option<String>,
    exposed_ports: Option<BTreeMap<String, IgnoredAny>>,
    volumes: Option<BTreeMap<String, IgnoredAny>>,
    healthcheck: Option<Healthcheck>,
}

/// Times are in nanoseconds, and zero means the default.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Healthcheck {
    test: Option<Vec<String>>,
    interval: u64,
    timeout: u64,
    retries: u32,
}

impl ImageConfig {
    fn field<'a, T: 'a>(&'a self, select: impl Fn(&'a ProcessConfig) -> &'a Option<T>) -> Option<&'a T> {
        select(self.config.as_ref()?).as_ref()
    }

    /// The program and its arguments. As in Docker, another entrypoint drops the image's command too.
    pub fn arguments(&self, entrypoint: Option<Vec<String>>, command: Option<Vec<String>>) -> Vec<String> {
        let has_other_entrypoint = entrypoint.as_ref().is_some_and(|words| !words.is_empty());
        let image_command = if has_other_entrypoint { None } else { self.field(|config| &config.cmd) };
        let command = command.or_else(|| image_command.cloned());
        let entrypoint = entrypoint.or_else(|| self.field(|config| &config.entrypoint).cloned());

        entrypoint.into_iter().chain(command).flatten().skip_while(String::is_empty).collect()
    }

    /// The variables.
    pub fn variables(&self) -> impl Iterator<Item = (&str, &str)> {
        self.field(|config| &config.env).into_iter().flatten().filter_map(|line| line.split_once('='))
    }

    /// The working directory; empty for the root.
    pub fn directory(&self) -> &str {
        self.field(|config| &config.working_dir).map_or("", String::as_str)
    }

    /// `USER[:GROUP]`; empty for root.
    pub fn user(&self) -> &str {
        self.field(|config| &config.user).map_or("", String::as_str)
    }

    /// The image's stop signal, if it names a known signal.
    pub fn stop_signal(&self) -> Option<StopSignal> {
        StopSignal::parse(self.field(|config| &config.stop_signal)?)
    }

    /// The paths of its volumes.
    pub fn volumes(&self) -> impl Iterator<Item = &String> {
        self.field(|config| &config.volumes).into_iter().flat_map(BTreeMap::keys)
    }

    /// The image's TCP ports.
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        self.field(|config| &config.exposed_ports)
            .into_iter()
            .flat_map(BTreeMap::keys)
            .filter_map(|port| port.trim_end_matches("/tcp").parse().ok())
            .filter(|port| *port != 0)
    }

    /// The port for requests: the image's variable `PORT`, or else the exposed port that most likely serves HTTP.
    pub fn port(&self) -> Option<u16> {
        let from_variable = self
            .variables()
            .find(|(name, _)| *name == "PORT")
            .and_then(|(_, port)| port.parse().ok())
            .filter(|port| *port != 0);
        let rank = |port: &u16| {
            let position = COMMON_PORTS.iter().position(|common| common == port);
            (position.unwrap_or(usize::MAX), !is_http_port(*port), *port)
        };

        from_variable.or_else(|| self.ports().min_by_key(rank))
    }

    /// The image's health check.
    pub fn health(&self) -> Option<HealthCommand> {
        let check = self.field(|config| &config.healthcheck)?;
        let arguments = match check.test.as_deref()? {
            [kind, words @ ..] if kind == "CMD" => words.to_vec(),
            [kind, line] if kind == "CMD-SHELL" => {
                vec!["/bin/sh".to_owned(), "-c".to_owned(), line.clone()]
            }
            _ => return None,
        };

        let defaults = HealthCommand::default();
        // More than one check per second would only keep the node busy.
        let span = |nanoseconds: u64| (nanoseconds > 0).then_some(Span((nanoseconds / 1_000_000).max(1000)));
        Some(HealthCommand {
            arguments,
            interval: span(check.interval).unwrap_or(defaults.interval),
            timeout: span(check.timeout).unwrap_or(defaults.timeout),
            retries: if check.retries == 0 { defaults.retries } else { check.retries },
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn image_with(config: &Value) -> ImageConfig {
        serde_json::from_value(json!({ "config": config })).unwrap()
    }

    #[test]
    fn the_port_that_most_likely_serves_http_gets_the_requests() {
        for (exposed, expected) in [
            (json!({"22/tcp": {}, "3000/tcp": {}}), Some(3000)),
            (json!({"443/tcp": {}, "9000": {}, "53/udp": {}}), Some(9000)),
            (json!({"27017/tcp": {}}), Some(27017)),
            (Value::Null, None),
        ] {
            assert_eq!(image_with(&json!({ "ExposedPorts": exposed })).port(), expected);
        }
    }

    #[test]
    fn another_entrypoint_drops_the_command_of_the_image() {
        let config = image_with(&json!({"Entrypoint": ["/init"], "Cmd": ["serve"], "Env": null}));
        let words = |text: &str| Some(text.split_whitespace().map(str::to_owned).collect());

        assert_eq!(config.arguments(None, None), ["/init", "serve"]);
        assert_eq!(config.arguments(None, words("work")), ["/init", "work"]);
        assert_eq!(config.arguments(words("sh"), None), ["sh"]);
        assert_eq!(config.arguments(words(""), None), ["serve"]);
    }
}
