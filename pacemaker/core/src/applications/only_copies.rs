//! Data that exists on one node only, and why such a node is not removed without confirmation.
//!
//! This is the data in directories. A managed server (`services::servers`) also has a directory, which contains another
//! application's database.

use common::api::data_copies::CopyKind;
use common::api::nodes::StoredData;
use common::id::{NodeId, ServiceName};
use common::protocol::Feature;

use crate::nodes::{describe_data, workspace_flag};
use crate::records::applications::Application;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;

/// The most services that a refusal lists. Nobody reads a longer list.
const NAMED_MAX: usize = 20;

impl Application {
    /// True if one of the application's processes may have written to its directories.
    pub(crate) fn may_have_written(&self) -> bool {
        self.has_files || self.versions.values().any(|version| !version.instances.is_empty())
    }

    /// The names of the application's directories.
    pub(crate) fn directory_names(&self) -> impl Iterator<Item = &ServiceName> {
        self.services.iter().filter(|service| service.is_directory()).map(|service| &service.name)
    }
}

impl State {
    /// The services whose data is only on this node, apart from backups.
    pub fn only_copies(&self, node: NodeId) -> Vec<StoredData> {
        self.applications
            .values()
            .filter(|owner| owner.data_node == Some(node) && owner.may_have_written())
            .filter(|owner| {
                let successor = owner.wanted_standby().and_then(|standby| standby.successor());
                successor.is_none_or(|successor| self.is_silent(successor))
            })
            .flat_map(|owner| {
                owner
                    .directory_names()
                    .filter(|name| !owner.lost.contains_key(*name))
                    .filter_map(|name| self.stored_data(owner, name))
            })
            .collect()
    }

    /// Refuses to remove a node that has the only copy of some data.
    ///
    /// # Errors
    /// Names the data, and the flag that gives it up.
    pub fn check_only_copies(&self, node: NodeId) -> Result<(), Rejection> {
        let data = self.only_copies(node);
        if data.is_empty() {
            return Ok(());
        }

        let describe = |stored: &StoredData| {
            let backup = match &stored.backup {
                Some(backup) => format!("last backup {}", backup.at),
                None => "no backup".to_owned(),
            };
            format!("{} ({backup})", describe_data(stored))
        };
        let mut listed: Vec<String> = data.iter().take(NAMED_MAX).map(describe).collect();
        let omitted = data.len().saturating_sub(NAMED_MAX);
        if omitted > 0 {
            listed.push(format!("{omitted} more services"));
        }

        let advice = if self.is_silent(node) {
            "start the machine again if you can"
        } else {
            "move the data to another machine (`pm service move`)"
        };
        let reason = format!(
            "{} has the only copy of {}: {advice}, or give the data up with `pm node remove {node} --lose-data`",
            self.describe_node(node),
            listed.join(", ")
        );
        Err(RejectionCode::OnlyCopy.with(reason))
    }

    /// The command that moves the data of an application to another node.
    pub(crate) fn move_command(&self, owner: &Application) -> Option<String> {
        let data = self.stored_data(owner, owner.directory_names().next()?)?;
        self.command_to_move(&data)
    }

    /// The command that moves the data of one service. It names a target if a node is better than the present one.
    pub(crate) fn command_to_move(&self, data: &StoredData) -> Option<String> {
        let (owner, _) = self.owner_of_files(self.owner_of_data(data)?, &data.service).ok()?;
        let target = self.new_node_for(owner).filter(|node| Some(*node) != owner.data_node);
        let target = target.map_or_else(|| "NODE".to_owned(), |node| node.to_string());
        Some(format!(
            "`pm service move {} {} --to {target}{}`",
            data.application,
            data.service,
            workspace_flag(&data.workspace)
        ))
    }

    /// The application that has the service.
    pub(crate) fn owner_of_data(&self, data: &StoredData) -> Option<&Application> {
        self.application_by_name(self.workspace_by_stub(&data.workspace)?.id, &data.application)
    }

    /// Describes the content of a directory by the service that its users know.
    pub(crate) fn stored_data(&self, owner: &Application, directory: &ServiceName) -> Option<StoredData> {
        let (application, service) = self.owning_service(owner, directory)?;
        let backups = application.backups.get(service);
        let node = owner.lost.get(directory).map(|lost| lost.node).or(owner.data_node);
        let fallback = self
            .copies_of(application, service)
            .into_iter()
            .filter(|copy| copy.kind != CopyKind::Archive || self.supports(Feature::ArchiveIndex))
            .find(|copy| node.is_none_or(|node| copy.survives(node)));

        Some(StoredData {
            fallback,
            workspace: self.workspaces.get(&application.workspace)?.stub.clone(),
            application: application.name.clone(),
            service: service.clone(),
            // Data that a restore replaced is on the same machine.
            backup: backups
                .and_then(|backups| Some(backups.by_preference().find(|backup| backup.expires.is_none())?.view())),
        })
    }

    /// The service that a directory belongs to. The directory of a managed server belongs to a database of another
    /// application.
    pub(crate) fn owning_service<'a>(
        &'a self,
        owner: &'a Application,
        directory: &'a ServiceName,
    ) -> Option<(&'a Application, &'a ServiceName)> {
        let Some(serves) = &owner.serves else {
            return Some((owner, directory));
        };
        let application = self.applications.get(&serves.application)?;
        Some((application, &serves.service))
    }
}
