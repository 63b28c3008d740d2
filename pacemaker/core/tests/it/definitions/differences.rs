//! A comparison of definitions, field by field, that shares no code with the core's.

use std::collections::BTreeSet;
use std::fmt::Display;

use common::api::comparison::Part;
use pacemaker_core::records::definitions::{Code, Definition};
use serde::Serialize;
use serde_json::json;

/// The part, name and value of everything in a definition.
#[derive(Default)]
struct Entries(BTreeSet<(Part, String, String)>);

/// The parts and names whose values differ.
pub(super) fn differences(before: &Definition, after: &Definition) -> BTreeSet<(Part, String)> {
    let old = Entries::of(before);
    let new = Entries::of(after);
    // If there was no code before, the new code is named as a whole, without its details.
    let is_detail = |part: &Part| before.code.is_none() && [Part::Process, Part::InheritedVariable].contains(part);
    old.0
        .symmetric_difference(&new.0)
        .filter(|(part, _, _)| !is_detail(part))
        .map(|(part, name, _)| (*part, name.clone()))
        .collect()
}

impl Entries {
    fn add(&mut self, part: Part, values: impl IntoIterator<Item = (impl Display, impl Serialize)>) {
        for (name, value) in values {
            let value = json!(value);
            if !value.is_null() {
                self.0.insert((part, name.to_string(), value.to_string()));
            }
        }
    }

    fn of(definition: &Definition) -> Self {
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

        let mut entries = Self::default();
        if let Some(code) = code {
            entries.add_code(code);
        }
        for (type_name, values) in overrides {
            entries.add(Part::Override, values.iter().map(|(key, value)| (format!("{type_name}/{key}"), value)));
        }

        entries.add(Part::Variable, variables);
        entries.add(Part::Quantity, quantities);
        entries.add(Part::Service, services.iter().map(|service| (&service.name, ("added", service))));
        entries.add(Part::KeptPath, keep.iter().map(|path| (path, "added")));
        entries.add(Part::Domain, domains);
        entries.add(Part::Access, access.networks.iter().map(|network| (format!("allow {network}"), true)));
        entries.add(
            Part::Access,
            access.passwords.iter().map(|(user, value)| (format!("password of {user}"), value.reveal())),
        );
        entries.add(Part::Access, [("login", access.login)]);
        entries.add(Part::Access, [("maintenance", maintenance)]);
        entries.add(Part::ErrorPage, error_pages);
        entries.add(Part::Cron, crons);
        entries.add(Part::LogDrain, drains.clone());
        entries.add(Part::Channel, channels.iter().map(|channel| (&channel.receiver, channel)));
        entries.add(Part::Repository, repository.iter().map(|repository| (&repository.url, repository)));
        entries.add(Part::Previews, &previews.variables);
        entries.add(Part::Previews, [("scrubbing command", &previews.scrub)]);
        entries.add(Part::Previews, [("limit", &previews.options.limit)]);
        entries.add(Part::State, [("", stopped)]);

        entries
    }

    fn add_code(&mut self, code: &Code) {
        let Code { manifest, source, package, revision, has_sandbox, spec, workspace_secrets } = code;
        self.add(Part::Code, [("", (manifest, source, package, revision, has_sandbox))]);
        self.add(Part::InheritedVariable, workspace_secrets);
        self.add(Part::Service, spec.services.iter().map(|service| (&service.name, ("used", service))));
        self.add(Part::KeptPath, spec.keep.iter().map(|path| (path, "used")));

        for mut instance_type in spec.instance_types.iter().cloned() {
            // The platform chooses the node.
            instance_type.placement.node = None;
            let type_name = &instance_type.name;
            self.add(Part::InheritedVariable, instance_type.env.iter().map(|(name, value)| (name, (type_name, value))));
            self.add(Part::Cron, instance_type.crons.iter().map(|cron| (format!("{type_name}/{}", cron.name), cron)));

            let mut fields = json!(instance_type);
            let program = fields["runtime"]["program"].as_object_mut().unwrap();
            self.add(Part::Image, [(type_name, program.remove("source"))]);
            for (key, value) in fields.as_object().unwrap() {
                if !["env", "crons", "quantity"].contains(&key.as_str()) {
                    self.add(Part::Process, [(format!("{type_name}/{key}"), value)]);
                }
            }
        }
    }
}
