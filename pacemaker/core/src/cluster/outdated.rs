//! The list of what is out of date, made from the state and the nodes' last reports.

use std::collections::BTreeMap;

use common::api::outdated::{Outdated, OutdatedKind};
use common::assignment::SystemUpdates;
use common::id::ApplicationId;
use common::node::Node;
use common::origin::Origin;
use common::text::typed;
use common::time::Timestamp;
use common::toolchain::{Tool, ToolView, range};

use crate::node_reports::NodeReports;
use crate::records::applications::Application;
use crate::state::State;

/// The newer patch releases that nodes have found, by the tool's name, its request and its version.
#[derive(Debug)]
pub struct NewerTools<'a>(BTreeMap<[&'a str; 3], &'a String>);

impl<'a> NewerTools<'a> {
    /// Collects the findings of all nodes.
    pub fn of(reports: &'a NodeReports) -> Self {
        let tools = reports.hearts.values().flat_map(|heart| &heart.report.newer_tools);
        let entries = tools.map(|tool| ([&*tool.name, &*tool.wanted, &*tool.version], &tool.newer));
        Self(entries.collect())
    }

    /// The newer patch release of a tool.
    pub fn find(&self, tool: &ToolView) -> Option<String> {
        let newer = self.0.get(&[&*tool.name, &*tool.wanted, &*tool.version])?;
        Some((*newer).clone())
    }
}

impl State {
    /// Everything that needs an update, ordered by kind. Stopped applications are left out.
    pub fn outdated(&self, reports: &NodeReports, now: Timestamp) -> Vec<Outdated> {
        let mut rows = Vec::new();
        for (id, heart) in &reports.hearts {
            if let Some((record, system)) = self.nodes.get(id).zip(heart.report.system.as_ref()) {
                rows.extend(self.outdated_system(&record.node, system));
            }
        }
        let newer = NewerTools::of(reports);
        for application in self.applications.values() {
            let (Some(version), None) = (application.current_version(), &application.stopped) else {
                continue;
            };
            rows.extend(self.outdated_recipe(application, now));
            // The nodes' own programs get their fixes with the system.
            for mut tool in application.toolchain_views(version) {
                self.assess_tool(application.id, &mut tool, now);
                tool.newer = newer.find(&tool);
                rows.extend(self.outdated_tool(application.id, &tool));
            }
        }
        rows.sort_by_key(|row| row.kind);
        rows
    }

    /// Notes whether a tool has ended, and for a managed server, the command that upgrades it.
    pub fn assess_tool(&self, id: ApplicationId, used: &mut ToolView, now: Timestamp) {
        let Some((tool, application)) = Tool::find(&used.name).zip(self.applications.get(&id)) else {
            return;
        };
        used.has_ended = tool.has_ended(&range::numbers(&used.version), now);
        if let Some(served) = &application.serves {
            let (owner, service) = (self.typed(served.application), &served.service);
            let command = format!("pm service upgrade {owner} {service}");
            // Without `--to`, a patch could become a major upgrade.
            let present = application.live_toolchain().and(application.server_major);
            used.upgrade_command = Some(match (tool.default_series, present) {
                // A standby cannot follow a major upgrade.
                (Some(major), _) if used.has_ended && application.wanted_standby().is_some() => {
                    let standby = format!("pm service standby {owner} {service}");
                    format!("{standby} --off && {command} --to {major} && {standby}")
                }
                (Some(major), _) if used.has_ended => format!("{command} --to {major}"),
                (_, Some(major)) => format!("{command} --to {major}"),
                _ => command,
            });
        }
    }

    fn outdated_tool(&self, id: ApplicationId, tool: &ToolView) -> Option<Outdated> {
        let mut row = Outdated {
            kind: OutdatedKind::Toolchain,
            node: None,
            reason: format!("{tool}: {}", tool.concern()?),
            subject: self.applications.get(&id)?.name.to_string(),
            command: format!("pm deploy --update-tools {}", self.typed(id)),
        };
        if let Some(command) = &tool.upgrade_command {
            (row.kind, row.command) = (OutdatedKind::Database, command.clone());
        } else if let Some(advice) = tool.pin_advice() {
            row.reason = format!("{}; {advice} first", row.reason);
        }
        Some(row)
    }

    fn outdated_recipe(&self, application: &Application, now: Timestamp) -> Option<Outdated> {
        let recipe = application.current_version()?.spec.recipe.as_ref()?;
        let (name, origin) = (&recipe.name, application.origins.last());
        let reason = match (recipe.newer_built_in(), origin) {
            (Some(newer), None) => format!("{name} {}: {newer} is available", recipe.version),
            (None, None) => format!("{}; get a newer `pm` first", recipe.warnings(now).first()?),
            (_, Some(origin)) => {
                format!("{}; its catalog is {origin}", recipe.warnings(now).first()?)
            }
        };
        let catalog = match origin {
            Some(Origin::Remote { address, .. }) => {
                format!(" --catalog https://{}", typed(address))
            }
            Some(Origin::Path { path, .. }) => format!(" --catalog {}", typed(path)),
            Some(Origin::FirstCommit { .. }) | None => String::new(),
        };
        let target = self.typed(application.id);
        Some(Outdated {
            kind: OutdatedKind::Recipe,
            node: None,
            subject: application.name.to_string(),
            reason,
            command: format!("pm install {name} --update --name {target}{catalog}"),
        })
    }

    fn outdated_system(&self, node: &Node, system: &SystemUpdates) -> Vec<Outdated> {
        let address = node.visitor_addresses().first();
        let address = address.unwrap_or(&node.description.address);
        let update =
            if system.uses_dnf { "dnf upgrade --security" } else { "apt-get update; apt-get upgrade --with-new-pkgs" };
        let packages = match system.packages {
            Some(0) => None,
            Some(1) => Some("1 package has a security update".to_owned()),
            Some(count) => Some(format!("{count} packages have security updates")),
            None => Some("could not check for security updates".to_owned()),
        };
        let row = |kind, reason, command| Outdated {
            kind,
            node: Some(node.id),
            subject: self.describe_node(node.id),
            reason,
            command,
        };
        let command = format!("ssh -t root@{address} '{update}'");
        let packages = packages.map(|reason| row(OutdatedKind::System, reason, command));
        let reboot =
            system.reboot.clone().map(|reason| row(OutdatedKind::Reboot, reason, "pm cluster reboot".to_owned()));
        packages.into_iter().chain(reboot).collect()
    }
}
