//! The variables of the builder's script. The application's variables get a prefix, so that `PATH` and the like do not
//! affect the builder.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use common::application::image::dockerfile::{parse, words};
use common::application::image::{DOCKER_HUB, REGISTRY_PREFIX};
use common::text::decode_lossy;
use serde_json::json;

use super::{DockerfileBuild, Recipe, Variables};
use crate::process::environment::for_own_script;
use crate::process::shim::Secrets;

/// The name under which clients look for the login of Docker Hub.
const DOCKER_HUB_LOGIN: &str = "https://index.docker.io/v1/";

/// The values that a Dockerfile can use.
struct BuildValues {
    arguments: Variables,
    secrets: Variables,
}

impl DockerfileBuild<'_> {
    /// Divides the manifest's arguments and the application's variables into build arguments and secrets.
    fn values(&self) -> BuildValues {
        let (arguments, secrets): (Variables, Variables) = self
            .arguments
            .iter()
            .chain(&self.assigned.env)
            .filter(|(name, _)| !name.starts_with(REGISTRY_PREFIX))
            .map(|(name, value)| (name.clone(), value.clone()))
            .partition(|(name, _)| !self.assigned.secrets.contains(name));
        BuildValues { arguments, secrets }
    }

    pub(super) fn environment(&self, recipe: &Recipe) -> (Variables, Secrets) {
        let BuildValues { arguments, secrets } = self.values();
        let path = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin";
        let mut variables = for_own_script(&self.assigned.subject, path);

        let notices = recipe.notices.iter().cloned().chain(withheld_secrets(recipe, &secrets));
        variables.extend([
            ("PM_NOTICES".to_owned(), notices.map(|text| ["notice: ", &text, "\n"].concat()).collect()),
            ("PM_BUILD".to_owned(), self.assigned.job.to_string()),
            ("PM_CLIENT".to_owned(), self.client_settings(&secrets)),
        ]);
        for (prefix, values) in [("PM_VALUE_", arguments), ("PM_SECRET_", secrets)] {
            variables.extend(values.into_iter().map(|(name, value)| (format!("{prefix}{name}"), value)));
        }
        variables.extend(recipe.variables.clone());

        let hidden: BTreeSet<String> = variables
            .iter()
            .filter(|(name, value)| {
                let is_proxy_with_login = proxy_key(name).is_some() && value.contains('@');
                *name == "PM_CLIENT" || name.starts_with("PM_SECRET_") || is_proxy_with_login
            })
            .map(|(name, _)| name.clone())
            .collect();
        let mut secrets = Secrets::extract_from(&mut variables, &hidden);
        secrets.mask_recognized(&self.assigned.env);
        (variables, secrets)
    }

    /// Docker's `config.json`, with the logins, and with the proxies that must not be in a list of arguments.
    fn client_settings(&self, secrets: &Variables) -> String {
        let logins: BTreeMap<_, _> = self
            .registries
            .iter()
            .filter_map(|access| {
                let (name, password) = access.login.as_ref()?;
                let auth = BASE64_STANDARD.encode(format!("{name}:{}", password.reveal()));
                let host = if access.host() == DOCKER_HUB { DOCKER_HUB_LOGIN } else { access.host() };
                Some((host, json!({ "auth": auth })))
            })
            .collect();
        let proxies: BTreeMap<_, _> =
            secrets.iter().filter_map(|(name, value)| Some((proxy_key(name)?, value))).collect();

        json!({ "auths": logins, "proxies": { "default": proxies } }).to_string()
    }
}

/// The key in `config.json` for a variable such as `HTTPS_PROXY`; none for other variables.
pub(super) fn proxy_key(variable: &str) -> Option<String> {
    let variable = variable.to_ascii_lowercase();
    let kind = variable.strip_suffix("_proxy")?;
    ["http", "https", "ftp", "all", "no"].contains(&kind).then(|| format!("{kind}Proxy"))
}

/// Notices about secrets that an `ARG` names. They are never build arguments, which the image would record.
fn withheld_secrets(recipe: &Recipe, secrets: &Variables) -> BTreeSet<String> {
    let instructions = parse(&decode_lossy(&recipe.dockerfile));
    instructions
        .iter()
        .filter(|instruction| instruction.name == "ARG")
        .flat_map(|instruction| words(&instruction.arguments))
        .filter_map(|word| word.split('=').next())
        .filter(|name| secrets.contains_key(*name) && proxy_key(name).is_none())
        .map(|name| format!("{name} is a secret, so it is not a build argument: use RUN --mount=type=secret,id={name}"))
        .collect()
}
