//! The differences between two definitions. Each becomes a list of named facts, and the lists are compared.

use std::collections::{BTreeMap, BTreeSet};

use common::api::comparison::{Difference, Part, Risk};
use common::api::definitions::Stopped;
use common::api::repositories::MAIN_BRANCH;
use common::application::image::ImageSource;
use common::application::{InstanceTypeSpec, Program, VersionSpec};
use common::id::{ApplicationName, WorkspaceStub};
use common::manifest::overrides::parse_service_setting;
use common::previews::PreviewOptions;
use common::revision::Revision;
use serde::Serialize;
use serde_json::{Value, json};

use crate::records::definitions::{Code, Definition};
use crate::records::repositories::Repository;
use crate::records::rules::AccessRules;
use crate::text::truncate_message;

/// One effect of a change on one application.
#[derive(Debug, PartialEq, Eq)]
pub struct Effect {
    /// The part of the definition that changes.
    pub part: Part,
    /// The name of the changed item within that part.
    pub name: String,
    /// The description for users.
    pub text: String,
    /// The reason why the effect needs attention, if it does.
    pub risk: Option<Risk>,
}

impl Effect {
    /// The effect as the API shows it.
    pub fn on(self, workspace: &WorkspaceStub, application: &ApplicationName) -> Difference {
        Difference {
            workspace: workspace.clone(),
            application: application.clone(),
            part: self.part,
            name: self.name,
            text: self.text,
            risk: self.risk,
        }
    }

    /// An effect on files, data or requests.
    pub fn note(text: impl Into<String>, risk: Option<Risk>) -> Self {
        Self { part: Part::Other, name: String::new(), text: text.into(), risk }
    }
}

#[derive(Default, PartialEq)]
struct Fact {
    /// The values to compare, which may be secret.
    values: Vec<Value>,
    /// The value to show, if there is a short form that is not secret.
    display: Option<String>,
}

/// The values of a definition by part and name, ready to be compared.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "the values may be secret")]
pub struct Facts(BTreeMap<(Part, String), Fact>);

impl Facts {
    fn add(&mut self, part: Part, name: impl std::fmt::Display, value: impl Serialize) {
        self.0.entry((part, name.to_string())).or_default().values.push(json!(value));
    }

    fn add_all(&mut self, part: Part, entries: impl IntoIterator<Item = (impl std::fmt::Display, impl Serialize)>) {
        for (name, value) in entries {
            self.add(part, name, value);
        }
    }

    fn show(
        &mut self,
        part: Part,
        entries: impl IntoIterator<Item = (impl std::fmt::Display, impl std::fmt::Display)>,
    ) {
        for (name, value) in entries {
            self.0.entry((part, name.to_string())).or_default().display = Some(value.to_string());
        }
    }

    /// The facts of a definition. The details of an instance type are only listed if `other` has that type too.
    fn of(definition: &Definition, other: &Definition) -> Self {
        let Definition {
            code,
            overrides,
            variables,
            quantities,
            services,
            keep,
            domains,
            access,
            maintenance,
            error_pages,
            crons,
            drains,
            channels,
            repository,
            previews,
            stopped,
        } = definition;

        let mut facts = Self::default();
        for (instance_type, values) in overrides {
            // The settings of a server belong to no instance type.
            let name = |key: &str| match parse_service_setting(key) {
                Some(_) => key.to_owned(),
                None => format!("{instance_type}/{key}"),
            };
            facts.show(Part::Override, values.iter().map(|(key, value)| (name(key), value)));
        }
        facts.add_all(Part::Variable, variables);
        facts.show(Part::Quantity, quantities);
        facts.add_all(
            Part::Service,
            services.iter().chain(definition.used_services()).map(|service| (&service.name, service)),
        );
        facts.add_all(Part::KeptPath, keep.iter().map(|path| (path, "command")));
        facts.add_all(Part::KeptPath, definition.kept_paths().iter().map(|path| (path, "release")));
        facts.add_all(Part::Domain, domains);
        facts.add_access(access);
        facts.add_all(Part::Access, maintenance.iter().map(|notice| ("maintenance", notice)));
        facts.add_all(Part::ErrorPage, error_pages);
        facts.add_all(Part::Cron, crons);
        facts.add_all(Part::LogDrain, drains.iter().cloned());
        facts.add_all(Part::Channel, channels.iter().map(|channel| (&channel.receiver, channel)));
        facts.add_all(Part::Repository, repository.iter().map(|settings| (&settings.url, settings)));
        facts.add_all(Part::Previews, &previews.variables);
        facts.add_all(Part::Previews, previews.scrub.iter().map(|command| ("scrubbing command", command)));
        facts.add_preview_options(&previews.options);

        let state = stopped.map_or("running", Stopped::describe);
        facts.show(Part::State, [("", state)]);
        if let Some(code) = code {
            facts.add_code(code, other);
        }

        facts
    }

    /// The facts of a connection with a repository.
    pub fn of_repository(repository: &Repository) -> Self {
        let Repository { folder, watch, .. } = repository;
        let switch = |is_on| if is_on { "on" } else { "off" };
        let previews = match (repository.has_previews, repository.has_private_previews) {
            (false, _) => "off",
            (true, true) => "private",
            (true, false) => "public",
        };
        let branch = repository.branch.as_deref().unwrap_or(MAIN_BRANCH);
        let manifest = folder.manifest.as_deref().unwrap_or("(default)");
        let options = [
            ("branch", branch),
            ("directory", folder.directory.as_deref().unwrap_or(".")),
            ("manifest", manifest),
            ("previews", previews),
            ("poll", switch(watch.polls)),
            ("wait-for-checks", switch(watch.waits_for_checks)),
        ];

        let mut facts = Self::default();
        facts.show(Part::Repository, options);
        facts.show(Part::Repository, repository.rehearses.then_some(("rehearse", "on")));
        facts.show(Part::Repository, repository.requires_pass.then_some(("require-pass", "on")));
        facts.add(Part::Repository, "credentials", &repository.secrets);
        facts
    }

    fn add_preview_options(&mut self, PreviewOptions { shared, files, seed, limit, expiry, sleep }: &PreviewOptions) {
        self.add_all(Part::Previews, shared.iter().map(|name| (format!("production's {name}"), ())));
        self.add_all(Part::Previews, files.iter().map(|path| (format!("files in {path}"), ())));
        self.add_all(Part::Previews, seed.iter().map(|command| ("seeding command", command)));
        self.show(Part::Previews, limit.map(|limit| ("limit", limit.to_string())));
        self.show(Part::Previews, expiry.map(|time| ("expiry", time.to_string())));
        self.show(Part::Previews, sleep.map(|time| ("sleep", time.to_string())));
    }

    fn add_access(
        &mut self,
        AccessRules { networks, passwords, login, blocked, open_paths, preflights }: &AccessRules,
    ) {
        self.add_all(Part::Access, networks.iter().map(|network| (format!("allow {network}"), ())));
        self.add_all(
            Part::Access,
            passwords.iter().map(|(user, signature)| (format!("password of {user}"), signature)),
        );
        self.add_all(Part::Access, login.then_some(("login", ())));
        let blocked = blocked.iter().map(|network| (format!("block {network}"), ()));
        let open = open_paths.iter().map(|path| (format!("open {path}"), ()));
        self.add_all(Part::Access, blocked.chain(open));
        self.add_all(Part::Access, preflights.then_some(("preflights", ())));
    }

    fn add_code(&mut self, code: &Code, other: &Definition) {
        let Code { manifest: _, source: _, package, revision, has_sandbox, spec, workspace_secrets } = code;
        let VersionSpec {
            application: _,
            home,
            keep: _,
            logs,
            prepare: _,
            skips_comparison: _,
            stops_previous_release: _,
            is_observed: _,
            backs_up: _,
            standby: _,
            recipe: _,
            release: _,
            instance_types,
            services,
        } = &**spec;

        self.add(Part::Code, "", (code.id(), package, has_sandbox, home, logs));
        let describe = |revision: &Revision| {
            let mark = if revision.is_changed { "+" } else { "" };
            format!("commit {:.8}{mark}", revision.commit)
        };
        self.show(Part::Code, [("", revision.as_ref().map_or_else(|| code.id(), describe))]);
        self.add_all(Part::InheritedVariable, workspace_secrets);

        for mut spec in instance_types.iter().cloned() {
            // Once a service exists, a plan repeats its variables as references, which give the same values.
            for service in services {
                let opening = format!("${{{{services.{}.", service.name);
                let refer = |template: &String| template.replace('}', "}}").replace('{', &opening);
                spec.env.retain(|name, value| service.env.get(name).map(refer).as_ref() != Some(&*value));
            }
            self.add_type(spec, other);
        }
    }

    fn add_type(&mut self, mut spec: InstanceTypeSpec, other: &Definition) {
        let name = spec.name.clone();
        if let Program::Image(image) = &mut spec.runtime.program {
            self.show(Part::Image, [(&name, &image.source)]);
            self.add(Part::Image, &name, &image.source);
            self.add_all(
                Part::Volume,
                image.volumes.drain(..).map(|volume| (format!("{name}:{}", volume.path), volume.name)),
            );
            image.source = ImageSource::Registry { reference: String::new(), digest: None };
        }

        self.add_all(Part::Domain, spec.hostnames.drain(..).map(|hostname| (hostname, &name)));
        self.add_all(Part::Cron, spec.crons.drain(..).map(|cron| (format!("{name}/{}", cron.name), cron)));

        if other.instance_type(&name).is_some() {
            self.add_all(
                Part::InheritedVariable,
                std::mem::take(&mut spec.env).into_iter().map(|(key, value)| (key, (&name, value))),
            );
            spec.quantity = 0;
            spec.placement.node = None;
            let keys = json!(spec);
            let keys = keys.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
            self.add_all(Part::Process, keys.map(|(key, value)| (format!("{name}/{key}"), value)));
        }
    }
}

fn label(part: Part, name: &str) -> String {
    if name.is_empty() { part.to_string() } else { format!("{part} `{name}`") }
}

/// Returns an effect for each fact that was added, removed or changed. The effects have no risks yet.
pub fn compare(Facts(before): Facts, Facts(after): Facts) -> Vec<Effect> {
    let keys: BTreeSet<_> = before.keys().chain(after.keys()).filter(|key| before.get(key) != after.get(key)).collect();
    keys.into_iter()
        .map(|key| {
            let change = match [&before, &after].map(|facts| facts.get(key).map(|fact| fact.display.as_ref())) {
                [Some(Some(old)), Some(Some(new))] if old != new => format!("{old} → {new}"),
                [None, Some(Some(new))] => new.clone(),
                [None, _] => "added".to_owned(),
                [_, None] => "removed".to_owned(),
                [Some(_), Some(_)] => "changed".to_owned(),
            };
            let (part, name) = key.clone();
            Effect { text: format!("{}: {change}", label(part, &name)), part, name, risk: None }
        })
        .collect()
}

/// Everything in which `wanted` differs.
pub fn differences(definition: &Definition, wanted: &Definition) -> Vec<Effect> {
    compare(Facts::of(definition, wanted), Facts::of(wanted, definition))
}

/// The names of what a user has changed, for the audit log and the list of releases.
pub fn summarize(definition: &Definition, wanted: &Definition) -> String {
    let mut effects = differences(definition, wanted);
    effects.retain(|effect| ![Part::Process, Part::InheritedVariable].contains(&effect.part));
    let labels: Vec<String> = effects.iter().map(|effect| label(effect.part, &effect.name)).collect();
    truncate_message(&format!("changed {}", labels.join(", ")))
}
