//! The list of what is out of date, made from the state and the nodes' last reports.

mod supervisors;

use std::collections::BTreeMap;

use common::api::outdated::{Outdated, OutdatedKind};
use common::assignment::SystemUpdates;
use common::id::ApplicationId;
use common::node::Node;
use common::origin::Origin;
use common::text::shell_word;
use common::time::Timestamp;
use common::toolchain::{Tool, ToolView, range};
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::Application;
use pacemaker_core::toolchains::servers;

use crate::routes::primary_domains::generated_urls;
use crate::toolchains::view::toolchain_views;

pub use self::supervisors::due_site_restarts;

/// The newer patch releases that nodes have found.
#[derive(Debug)]
pub struct NewerTools<'a>(BTreeMap<ToolInUse<'a>, &'a String>);

/// A version of a tool, with the request that limits its updates.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ToolInUse<'a> {
    name: &'a str,
    wanted: &'a str,
    version: &'a str,
}

impl<'a> NewerTools<'a> {
    /// Collects the findings of all nodes.
    pub fn of(reports: &'a NodeReports) -> Self {
        let entries = reports
            .hearts
            .values()
            .flat_map(|heart| &heart.report.newer_tools)
            .map(|tool| (ToolInUse { name: &tool.name, wanted: &tool.wanted, version: &tool.version }, &tool.newer))
            .collect();
        Self(entries)
    }

    /// The newer patch release of a tool.
    pub fn find(&self, tool: &ToolView) -> Option<String> {
        let newer = self.0.get(&ToolInUse { name: &tool.name, wanted: &tool.wanted, version: &tool.version })?;
        Some((*newer).clone())
    }
}

/// Everything that needs an update, ordered by kind. Stopped applications are left out.
pub fn outdated(state: &State, reports: &NodeReports, now: Timestamp) -> Vec<Outdated> {
    let mut rows = Vec::new();
    for (id, heart) in &reports.hearts {
        if let Some(record) = state.node_records().get(id)
            && let Some(system) = heart.report.system.as_ref()
        {
            rows.extend(outdated_system(state, &record.node, system));
        }
    }

    let newer_tools = NewerTools::of(reports);
    for application in state.applications().values().filter(|application| application.stopped.is_none()) {
        let Some(version) = application.current_version() else {
            continue;
        };

        rows.extend(outdated_recipe(state, application, now));
        rows.extend(generated_urls(state, application, version));
        // The nodes' own programs get their fixes with the system.
        for mut tool in toolchain_views(application, version) {
            assess_tool(state, application.id, &mut tool, now);
            tool.newer = newer_tools.find(&tool);
            rows.extend(outdated_tool(state, application.id, &tool));
        }
    }

    rows.extend(supervisors::older_supervisors(state, reports));
    rows.sort_by_key(|row| row.kind);
    rows
}

/// Notes whether a tool has ended, and for a managed server, the command that upgrades it.
pub fn assess_tool(state: &State, id: ApplicationId, view: &mut ToolView, now: Timestamp) {
    let Some(tool) = Tool::find(&view.name) else {
        return;
    };
    let Some(application) = state.applications().get(&id) else {
        return;
    };
    view.has_ended = tool.has_ended(&range::numbers(&view.version), now);

    let Some(served) = &application.serves else {
        return;
    };
    let owner = state.application_argument(served.application);
    let service = &served.service;
    let command = format!("pm service upgrade {owner} {service}");

    // Without `--to`, a patch could become a major upgrade.
    let present_major = if servers::live_toolchain(application).is_some() { application.server_major } else { None };
    view.upgrade_command = Some(match (tool.default_series, present_major) {
        // A standby cannot follow a major upgrade.
        (Some(major), _) if view.has_ended && application.wanted_standby().is_some() => {
            let standby = format!("pm service standby {owner} {service}");
            format!("{standby} --off && {command} --to {major} && {standby}")
        }
        (Some(major), _) if view.has_ended => format!("{command} --to {major}"),
        (_, Some(major)) => format!("{command} --to {major}"),
        _ => command,
    });
}

fn outdated_tool(state: &State, id: ApplicationId, tool: &ToolView) -> Option<Outdated> {
    let mut row = Outdated {
        kind: OutdatedKind::Toolchain,
        node: None,
        reason: format!("{tool}: {}", tool.concern()?),
        subject: state.applications().get(&id)?.name.to_string(),
        command: format!("pm deploy --update-tools {}", state.application_argument(id)),
        script: None,
    };

    if let Some(command) = &tool.upgrade_command {
        row.kind = OutdatedKind::Database;
        row.command = command.clone();
    } else if let Some(advice) = tool.pin_advice() {
        row.reason = format!("{}; {advice} first", row.reason);
    }
    Some(row)
}

fn outdated_recipe(state: &State, application: &Application, now: Timestamp) -> Option<Outdated> {
    let recipe = application.current_version()?.spec.recipe.as_ref()?;
    let name = &recipe.name;
    let origin = application.origins.last();

    let reason = match (recipe.newer_built_in(), origin) {
        (Some(newer), None) => format!("{name} {}: {newer} is available", recipe.version),
        (None, None) => format!("{}; get a newer `pm` first", recipe.warnings(now).first()?),
        (_, Some(origin)) => {
            format!("{}; its catalog is {origin}", recipe.warnings(now).first()?)
        }
    };
    let catalog = match origin {
        Some(Origin::Remote { address, .. }) => {
            format!(" --catalog https://{}", shell_word(address))
        }
        Some(Origin::Path { path, .. }) => format!(" --catalog {}", shell_word(path)),
        Some(Origin::FirstCommit { .. }) | None => String::new(),
    };

    let target = state.application_argument(application.id);
    Some(Outdated {
        kind: OutdatedKind::Recipe,
        node: None,
        subject: application.name.to_string(),
        reason,
        command: format!("pm install {name} --update --name {target}{catalog}"),
        script: None,
    })
}

fn outdated_system(state: &State, node: &Node, system: &SystemUpdates) -> Vec<Outdated> {
    let address = node.visitor_addresses().first().unwrap_or(&node.description.address);
    let update =
        if system.uses_dnf { "dnf upgrade --security" } else { "apt-get update; apt-get upgrade --with-new-pkgs" };
    let packages_reason = match system.packages {
        Some(0) => None,
        Some(1) => Some("1 package has a security update".to_owned()),
        Some(count) => Some(format!("{count} packages have security updates")),
        None => Some("could not check for security updates".to_owned()),
    };

    let row = |kind, reason, command| Outdated {
        kind,
        node: Some(node.id),
        subject: state.describe_node(node.id),
        reason,
        command,
        script: None,
    };

    let mut rows = Vec::new();
    if let Some(reason) = packages_reason {
        // The cluster does not know the user's login, and root may have no sudo. `pm` makes its own command from the
        // script and the login that it knows.
        let command = format!(r#"ssh -t USER@{address} "\$(command -v sudo) sh -c '{update}'""#);
        rows.push(Outdated { script: Some(update.to_owned()), ..row(OutdatedKind::System, reason, command) });
    }
    if let Some(reason) = &system.reboot {
        rows.push(row(OutdatedKind::Reboot, reason.clone(), "pm cluster reboot".to_owned()));
    }
    rows
}
