//! The instance type that a service becomes, apart from its variables, commands, mounts and network.

use common::application::StopSignal;
use common::application::image::interpolation::{interpolate, names};
use common::application::image::is_reference;
use common::manifest::quantity::is_memory;
use common::secret::is_secret_name;
use serde_json::{Map, Value, json};

use super::commands::seconds;
use super::mounts::Mounts;
use super::service::{Service, relative};
use super::translation::Translation;
use crate::draft::{Draft, Keys, Process, Program};
use crate::evidence::dockerfile;
use crate::source::DetectionError;

/// Keys that cannot work here, and what they would need.
const UNSUPPORTED_KEYS: [(&str, &str); 7] = [
    ("privileged", "all rights on the machine"),
    ("network_mode", "another network than its own"),
    ("devices", "devices of the machine"),
    ("gpus", "devices of the machine"),
    ("pid", "the processes of others"),
    ("provider", "a plugin of Docker"),
    ("volumes_from", "all volumes of another service; name them under `volumes`"),
];

/// Keys that are carried over, or whose effect is automatic.
const HANDLED_KEYS: &str = "build command configs container_name depends_on deploy entrypoint env_file environment \
     exclude_from_hc expose extends healthcheck hostname image init labels links logging mem_limit networks platform \
     ports profiles pull_policy restart scale secrets shm_size stdin_open stop_grace_period stop_signal tmpfs tty user \
     volumes working_dir";

impl Translation<'_> {
    /// Refuses the keys of a service that cannot work, and names the keys without an effect.
    pub(super) fn check_keys(&self, service: &Service, draft: &mut Draft) -> Result<(), DetectionError> {
        for (layer, entry) in service.entries() {
            let key = &entry.key;
            let cause = format!("{}:{}: `{key}` of `{}`", layer.file, entry.position.line, service.name);
            let is_off = service.find(&[key]).is_none_or(|(_, node)| match node.text() {
                Some(text) => ["false", "bridge", "private", ""].contains(&&*self.scope.fill(text).text),
                None => node.items().is_empty() && node.entries().is_empty(),
            });

            match UNSUPPORTED_KEYS.iter().find(|(name, _)| name == key) {
                _ if is_off => {}
                Some((_, needs)) => {
                    return Err(DetectionError(format!("{cause} is not possible here: it needs {needs}")));
                }
                None if key.starts_with("x-")
                    || HANDLED_KEYS.split_whitespace().any(|handled_key| handled_key == key) => {}
                None => draft.notice(format!("{cause} has no effect here")),
            }
        }
        Ok(())
    }

    /// The type of a service, and the parameters of its image.
    pub(super) fn process(
        &self,
        service: &Service,
        mut mounts: Mounts,
        draft: &mut Draft,
    ) -> Result<(Process, Keys), DetectionError> {
        let mut keys = Keys::from([self.image(service, &mut mounts, draft)?, ("interpolate", true.into())]);
        if keys.contains_key("image")
            && let Some(template) = self.image_template(service)
        {
            keys.insert("image_template", template.into());
        }
        mounts.add_to(&mut keys, !self.shares_variables);

        for (key, parameter) in [("user", "user"), ("working_dir", "directory")] {
            if let Some(text) = self.literal_at(service, &[key])?
                && !text.trim_matches(':').is_empty()
            {
                keys.insert(parameter, text.trim_end_matches(':').into());
            }
        }
        let text = |path: &[&str]| service.text(path, &self.scope);
        if text(&["init"]).as_deref() == Some("true") {
            keys.insert("init", true.into());
        }

        let mut process = Process::new(&service.name, Program::Image(Keys::new()), &service.cause);
        let replicas = text(&["deploy", "replicas"]).or_else(|| text(&["scale"]));
        process.quantity = replicas.as_deref().and_then(|count| count.parse().ok());

        let memory = text(&["deploy", "resources", "limits", "memory"])
            .or_else(|| text(&["mem_limit"]))
            .map(|limit| limit.to_ascii_uppercase());
        for reason in ignored_amounts(replicas.as_deref(), memory.as_deref()) {
            draft.notice(format!("{}: `{}` {reason}", service.cause, service.name));
        }
        if let Some(memory) = memory
            && is_memory(&memory)
        {
            process.keys.insert("limits", json!({ "memory": memory }));
        }

        // Manifests cannot name SIGWINCH, but the images that need it do.
        let signal = text(&["stop_signal"]).filter(|name| StopSignal::parse(name) != Some(StopSignal::Winch));
        let grace = text(&["stop_grace_period"]).as_deref().and_then(seconds);
        let stop = mapping([("signal", signal), ("grace", grace.map(|duration| format!("{duration}s")))]);
        if !stop.is_empty() {
            process.keys.insert("stop", stop.into());
        }

        Ok((process, keys))
    }

    /// The text at a path of keys, for the manifest.
    fn literal_at(&self, service: &Service, path: &[&str]) -> Result<Option<String>, DetectionError> {
        service
            .find(path)
            .and_then(|(layer, node)| Some((layer.place(node), node.text()?)))
            .map(|(place, text)| self.literal(text, &format!("{place}: `{}` of `{}`", path.join("."), service.name)))
            .transpose()
    }

    /// The template from which the cluster takes the image of a service, if settings are part of its name.
    fn image_template(&self, service: &Service) -> Option<String> {
        let template = self.scope.expand(service.find(&["image"])?.1.text()?);
        let names = names(&template);
        // The cluster would write a secret into the manifest.
        let needs_only_plain_settings = !names.is_empty() && !names.iter().any(|name| is_secret_name(name));
        (self.follows_settings() && needs_only_plain_settings).then_some(template)
    }

    /// The image of a service as far as it is known here. The cluster replaces an image that needs a secret setting.
    fn image_name(&self, service: &Service) -> Result<Option<String>, DetectionError> {
        let scope = &self.scope;
        let is_unreadable = |name: &str| scope.existing.contains(name) && scope.value(name).is_none();
        let template =
            self.image_template(service).filter(|template| names(template).iter().any(|name| is_unreadable(name)));
        let Some(template) = template else {
            return self.literal_at(service, &["image"]);
        };

        let placeholder_for = |name: &str| is_unreadable(name).then(|| "unknown".to_owned());
        let value_of = |name: &str| scope.value(name).or_else(|| placeholder_for(name));
        Ok(Some(interpolate(&template, &value_of).text))
    }

    /// The parameter `build` or `image`. Adds the volumes of a Dockerfile to `mounts`.
    fn image(
        &self,
        service: &Service,
        mounts: &mut Mounts,
        draft: &mut Draft,
    ) -> Result<(&'static str, Value), DetectionError> {
        let refused = |reason: &str| DetectionError(format!("{}: `{}` {reason}", service.cause, service.name));

        // A service may use the image that another one builds.
        let image = service.text(&["image"], &self.scope);
        let builder = if service.find(&["build"]).is_some() {
            Some(service)
        } else {
            self.document
                .services
                .iter()
                .filter(|other| other.find(&["build"]).is_some())
                .find(|other| image.is_some() && other.text(&["image"], &self.scope) == image)
        };
        let Some(builder) = builder else {
            let Some(image) = self.image_name(service)? else {
                return Err(refused(
                    "has neither `image` nor `build`: if another compose file completes it, \
                     list both files in .env, as in COMPOSE_FILE=compose.yaml:compose.prod.yaml",
                ));
            };
            if !is_reference(&image) {
                return Err(refused(&format!(
                    "has the image `{image}`, which is not a valid name: set its variables in .env"
                )));
            }
            return Ok(("image", image.into()));
        };

        let field = |key| self.literal_at(builder, &["build", key]);
        let written = field("context")?.or(self.literal_at(builder, &["build"])?);
        let layer = builder.find(&["build", "context"]).or_else(|| builder.find(&["build"]));
        let context = layer
            .and_then(|(layer, _)| layer.path(&written.unwrap_or_default()))
            .ok_or_else(|| refused("is built from outside of the project: deploy the directory that contains both"))?;

        let file = field("dockerfile")?;
        let target = field("target")?;
        let is_inline = builder.find(&["build", "dockerfile_inline"]).is_some();
        let path = if is_inline {
            None
        } else {
            relative(&format!("{context}/{}", file.as_deref().unwrap_or(dockerfile::FILE)))
        };
        let text = path
            .and_then(|path| (self.source.read)(&path))
            .ok_or_else(|| refused("has no Dockerfile in its directory"))?;
        for path in dockerfile::volumes(&text, target.as_deref()) {
            if !mounts.files.contains_key(&path) && !mounts.ephemeral.contains(&path) {
                mounts.volumes.entry(path).or_default();
            }
        }

        let mut keys = mapping([("context", Some(context)), ("dockerfile", file), ("target", target)]);
        let arguments = self.build_arguments(builder, draft)?;
        if !arguments.is_empty() {
            keys.insert("args".to_owned(), arguments.into());
        }

        Ok(("build", keys.into()))
    }
}

/// The reasons why a service's number of replicas or its memory limit is not carried over. An empty value is not set,
/// and a limit of 0 or -1 means no limit.
fn ignored_amounts(replicas: Option<&str>, memory: Option<&str>) -> Vec<&'static str> {
    let mut reasons = Vec::new();
    if replicas.is_some_and(|count| !count.is_empty() && count.parse::<u32>().is_err()) {
        reasons.push("gets the default number of instances: `replicas` or `scale` is not a whole number");
    }
    if memory.is_some_and(|limit| !matches!(limit, "" | "0" | "-1") && !is_memory(limit)) {
        reasons.push("runs without its memory limit: write a whole number with a unit, such as `1536M` (1M to 16T)");
    }
    reasons
}

/// Builds a mapping from the entries whose value is not `None`.
fn mapping<const N: usize>(texts: [(&str, Option<String>); N]) -> Map<String, Value> {
    texts.into_iter().filter_map(|(key, text)| Some((key.to_owned(), Value::from(text?)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_amounts_that_are_lost_get_a_notice() {
        assert!(ignored_amounts(Some("two"), None).concat().contains("`replicas`"));
        assert!(ignored_amounts(None, Some("1.5G")).concat().contains("memory limit"));

        assert!(ignored_amounts(Some("2"), Some("512M")).is_empty());
        assert!(ignored_amounts(Some(""), Some("0")).is_empty());
    }
}
