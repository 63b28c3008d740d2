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
    let (old, new) = (Entries::of(before), Entries::of(after));
    // The first code is named as a whole.
    let is_detail = |part: &Part| before.code.is_none() && [Part::Process, Part::InheritedVariable].contains(part);
    old.0
        .symmetric_difference(&new.0)
        .filter(|(part, _, _)| !is_detail(part))
        .map(|(part, name, _)| (*part, name.clone()))
        .collect()
}

impl Entries {
    fn add(&mut self, part: Part, all: impl IntoIterator<Item = (impl Display, impl Serialize)>) {
        for (name, value) in all {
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
        let mut all = Self::default();
        if let Some(code) = code {
            all.add_code(code);
        }
        for (of, values) in overrides {
            all.add(Part::Override, values.iter().map(|(key, value)| (format!("{of}/{key}"), value)));
        }
        all.add(Part::Variable, variables);
        all.add(Part::Quantity, quantities);
        all.add(Part::Service, services.iter().map(|one| (&one.name, ("added", one))));
        all.add(Part::KeptPath, keep.iter().map(|path| (path, "added")));
        all.add(Part::Domain, domains);
        all.add(Part::Access, access.networks.iter().map(|one| (format!("allow {one}"), true)));
        all.add(
            Part::Access,
            access.passwords.iter().map(|(user, value)| (format!("password of {user}"), value.reveal())),
        );
        all.add(Part::Access, [("login", access.login)]);
        all.add(Part::Access, [("maintenance", maintenance)]);
        all.add(Part::ErrorPage, error_pages);
        all.add(Part::Cron, crons);
        all.add(Part::LogDrain, drains.clone());
        all.add(Part::Channel, channels.iter().map(|one| (&one.receiver, one)));
        all.add(Part::Repository, repository.iter().map(|one| (&one.url, one)));
        all.add(Part::Previews, &previews.variables);
        all.add(Part::Previews, [("scrubbing command", &previews.scrub)]);
        all.add(Part::State, [("", stopped)]);
        all
    }

    fn add_code(&mut self, code: &Code) {
        let Code { manifest, source, package, revision, has_sandbox, spec, workspace_secrets } = code;
        self.add(Part::Code, [("", (manifest, source, package, revision, has_sandbox))]);
        self.add(Part::InheritedVariable, workspace_secrets);
        self.add(Part::Service, spec.services.iter().map(|one| (&one.name, ("used", one))));
        self.add(Part::KeptPath, spec.keep.iter().map(|path| (path, "used")));
        for mut one in spec.instance_types.iter().cloned() {
            // The platform chooses the node.
            one.placement.node = None;
            let of = &one.name;
            self.add(Part::InheritedVariable, one.env.iter().map(|(name, value)| (name, (of, value))));
            self.add(Part::Cron, one.crons.iter().map(|cron| (format!("{of}/{}", cron.name), cron)));
            let mut fields = json!(one);
            let program = fields["runtime"]["program"].as_object_mut().unwrap();
            self.add(Part::Image, [(of, program.remove("source"))]);
            for (key, value) in fields.as_object().unwrap() {
                if !["env", "crons", "quantity"].contains(&key.as_str()) {
                    self.add(Part::Process, [(format!("{of}/{key}"), value)]);
                }
            }
        }
    }
}
