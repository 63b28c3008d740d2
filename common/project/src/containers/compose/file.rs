//! A compose file as the plan for a language or a Dockerfile sees it.
//!
//! `document` resolves it, as it does for a whole application. But a plan fills variables without private files, and
//! continues without the parts that cannot be read.

use common::application::image::interpolation::interpolate;
use common::text::shell_word;

use super::FILES;
use super::document::{Document, directory_of};
use super::mounts::MountEntry;
use super::public_env::{self, Values};
use super::scope::{ENV_FILE, PROFILE_LIST, Scope};
use super::service::{Service, relative};
use crate::draft::Draft;
use crate::source::{DetectionError, Source};

/// The services of a compose file, and the values for their variables.
pub(super) struct ComposeFile {
    /// The paths of the merged files. Later files change the services of earlier files.
    pub(super) paths: Vec<String>,
    pub(super) services: Vec<Service>,
    /// Only has the variables that Compose sets itself, so all others get their defaults.
    pub(super) scope: Scope,
    /// The values in `.env` if that is public, or else in its sample.
    pub(super) public_values: Values,
    /// The directory of the first file, which all paths are relative to.
    pub(super) directory: String,
    faults: Vec<DetectionError>,
}

impl ComposeFile {
    /// Reads and merges files. `name` is the name of the application.
    pub(super) fn read(paths: Vec<String>, name: &str, source: &Source<'_>) -> Result<Self, DetectionError> {
        let directory = directory_of(paths.first().map_or("", String::as_str));
        let document = Document::read_tolerantly(&paths, &directory, source)?;

        Ok(Self {
            paths,
            services: document.services,
            scope: Scope::without_files(name),
            public_values: public_env::read(source, &directory, ENV_FILE).unwrap_or_default(),
            directory,
            faults: document.faults,
        })
    }

    /// Reads the file that Docker would use; none if the project has no such file.
    pub(super) fn read_usual(name: &str, source: &Source<'_>) -> Option<Result<Self, DetectionError>> {
        let (path, _) = source.first_text(&FILES)?;
        Some(Self::read(vec![path.to_owned()], name, source))
    }

    /// The names of its files, for messages.
    pub(super) fn name(&self) -> String {
        self.paths.join(" and ")
    }

    /// Warns about the parts that could not be read.
    pub(super) fn warn_of_faults(&self, draft: &mut Draft) {
        for fault in &self.faults {
            draft.warn(format!("{fault}. Variables, volumes or services may be missing"));
        }
    }

    /// Replaces the references in a template. Defaults come before the public values, which are usually for
    /// development. A variable without either stays in the text as `${NAME}`.
    pub(super) fn fill(&self, template: &str) -> String {
        let with_defaults = self.scope.fill(template);
        let value_of = |name: &str| {
            let is_unset = with_defaults.missing.iter().chain(&with_defaults.required).any(|unset| unset == name);
            if is_unset {
                Some(self.public_values.get(name).cloned().unwrap_or_else(|| format!("${{{name}}}")))
            } else {
                self.scope.value(name)
            }
        };
        interpolate(template, &value_of).text
    }

    /// The image of a service; empty if it names none.
    pub(super) fn image(&self, service: &Service) -> String {
        self.fill(service.find(&["image"]).and_then(|(_, node)| node.text()).unwrap_or_default())
    }

    /// The directory that a service is built from, unless that is the project's own.
    pub(super) fn other_directory(&self, service: &Service) -> Option<String> {
        let (layer, template) = service.build_context()?;
        let written = self.fill(template);
        let directory = layer.path(&written).unwrap_or(written);
        (directory != ".").then_some(directory)
    }

    /// The mounts of a service. An entry replaces an earlier entry with the same target.
    pub(super) fn mounts<'a>(&self, service: &'a Service) -> Vec<MountEntry<'a>> {
        let mut mounts: Vec<MountEntry<'a>> = Vec::new();
        for (layer, node) in service.items("volumes") {
            let mount = MountEntry::read(layer, node, &|template| self.fill(template));
            mounts.retain(|earlier| earlier.target != mount.target);
            mounts.push(mount);
        }
        mounts
    }

    /// The first port on which a service listens. `values` has the service's own variables.
    pub(super) fn port(&self, service: &Service, values: &Values) -> Option<u16> {
        let mut scope = Scope::default();
        scope.local.clone_from(&self.public_values);
        scope.local.extend(values.clone());

        let key = if service.find(&["ports"]).is_some() { "ports" } else { "expose" };
        service.ports(key, &scope).first().map(|port| port.target)
    }

    /// The value of a variable that controls Compose itself: from a setting, from `.env`, or from its sample. Such a
    /// value is not a secret, so `.env` counts even if it is private.
    pub(super) fn option(&self, name: &str, source: &Source<'_>) -> Option<String> {
        let setting = source.existing.variables.get(name).filter(|value| !value.is_empty());
        let local = || {
            let text = (source.read)(&relative(&format!("{}/{ENV_FILE}", self.directory))?)?;
            public_env::parse(source, &text).remove(name)
        };
        setting.cloned().or_else(local).or_else(|| self.public_values.get(name).cloned())
    }

    /// The profiles that the project turns on.
    pub(super) fn profiles(&self, source: &Source<'_>) -> Vec<String> {
        let list = self.option(PROFILE_LIST, source).unwrap_or_default();
        list.split(',').map(str::trim).filter(|profile| !profile.is_empty()).map(str::to_owned).collect()
    }

    /// The services that run, with a notice for each other service. The site always runs, with its profiles. Running
    /// services stay, because a push may lack the `.env` that has turned them on.
    pub(super) fn enabled(&self, site: Option<&Service>, source: &Source<'_>, draft: &mut Draft) -> Vec<&Service> {
        let mut profiles = self.profiles(source);
        if let Some(site) = site
            && !site.is_enabled_by(&profiles)
        {
            profiles.extend(site.profiles().map(str::to_owned));
        }

        let mut enabled = Vec::new();
        for service in &self.services {
            if service.is_enabled_by(&profiles) || service.runs_in(source.existing) {
                enabled.push(service);
                continue;
            }

            let wanted = Vec::from_iter(profiles.iter().map(String::as_str).chain(service.profiles().take(1)));
            draft.notice(format!(
                "{}: `{}` is optional, and is left out: `pm env set APP COMPOSE_PROFILES={}` turns its profile on",
                service.cause,
                service.name,
                shell_word(&wanted.join(","))
            ));
        }
        enabled
    }
}
