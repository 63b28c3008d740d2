//! Letting the standby of files take over, and rescuing what only the old machine has.
//!
//! ```text
//! TakeOver ─► routers and peers drop the old instances ─► the copy is put in place ─► the rest is like a move
//! the old machine is back ─► its files are copied next to the live ones ─► RecordRescue
//! ```

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::PackageReference;
use common::id::{ApplicationId, Generation, NodeId, ServiceName};
use common::instance::InstanceState;
use common::job::JobKind;
use common::node::Role;
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::node_reports::NodeReports;
use crate::records::applications::Application;
use crate::records::backups::orders::OrderStage;
use crate::records::backups::{Backup, BackupLocation, BackupReadInfo};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::replication::NodeCopy;
use crate::records::services::Move;
use crate::state::State;
use crate::transition::Transition;

/// Continues with the standby's copy of a service whose machine is down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOver {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
}

/// Records that the files of a former primary are next to the live files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRescue {
    /// The application that has the files.
    pub application: ApplicationId,
    /// The former primary.
    pub from: NodeId,
    /// The node that has received them.
    pub to: NodeId,
    /// The bytes of each directory.
    pub sizes: BTreeMap<ServiceName, u64>,
}

/// A takeover that is possible now.
pub(super) struct TakeoverPlan {
    /// The node that has the live files, and is down.
    from: NodeId,
    /// The copy that replaces the live files.
    pub(super) copy: NodeCopy,
    /// The copy has all writes before this time.
    pub(super) at: Timestamp,
}

impl LogCommand for TakeOver {
    const NEEDS: Option<Feature> = Some(Feature::FileStandby);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let application = state.applications.get(&self.application)?;
        let (owner, _) = state.owner_of_files(application, &self.service).ok()?;
        let (copy, at) = owner.file_standby.complete?;

        let service = &self.service;
        let node = state.describe_node(copy.node);
        let text = format!("let the standby of `{service}` on {node} take over, with the data from {at}");
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let application = state.find_application(self.application)?;
        application.check_not_managed()?;
        let (owner, service) = state.owner_of_files(application, &self.service)?;
        let TakeoverPlan { from, copy, .. } =
            state.check_takeover(owner).map_err(|reason| RejectionCode::Invalid.with(reason))?;
        let id = owner.id;
        let service = service.clone();

        let blocked: Vec<_> = state
            .pending_orders()
            .into_iter()
            .filter(|due| {
                let is_for_service = due.application == self.application && due.service == self.service;
                due.application == id || is_for_service
            })
            .collect();
        for due in blocked {
            change.cancel_order(&due, "its standby took over");
        }

        let moves = Move { from, to: copy.node, has_arrived: false, standby: Some(copy.number), is_takeover: true };
        change.order_move(id, &service, moves);
        change.set_stage(id, &service, OrderStage::Holding);
        change.unassign_except(id, copy.node);

        let order = change.state.backups_of(id, &service).map(|backups| backups.orders);
        change.begin_data_job(JobKind::Move, id, &service, order);
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordRescue {
    const NEEDS: Option<Feature> = Some(Feature::FileStandby);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let (application, service) = state.service_with_files(self.application)?;
        let node = state.describe_node(self.from);
        let text = format!("kept the data that {node} had of `{service}` as a backup for a week");
        Some(AuditMessage::application(application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let now = change.now();
        let rescue = change.state.due_rescue(id, self.from);
        let Some(DueRescue { number: order, .. }) = rescue.filter(|rescue| rescue.to == self.to) else {
            return Err(stale("the live files have moved"));
        };

        // The data that had been set aside on the old machine has arrived with its files.
        let expires = Some(now.after(REPLACED_DATA_KEPT));
        change.update_set_aside(id, |backups| {
            for backup in backups.iter_mut().filter(|backup| backup.left_on == Some(self.from)) {
                backup.left_on = None;
                backup.expires = expires;
            }
        });

        let is_dated = change.state.supports(Feature::SetAsideCopies);
        let owner = change.state.find_application(id)?;
        // The backups of a server that runs from an image are files too, but its service cannot have named copies.
        let served = owner
            .serves
            .clone()
            .filter(|served| change.state.image_server(served.application, &served.service).is_some());
        for directory in owner.directory_names().cloned().collect::<Vec<_>>() {
            let Some(&size) = self.sizes.get(&directory) else {
                continue;
            };

            let content = PackageReference { size, ..PackageReference::empty() };
            let location = BackupLocation::Beside { order, is_part: false };
            let backups = match &served {
                Some(served) => change.backups(served.application, &served.service),
                None => change.backups(id, &directory),
            };
            if let Some(backups) = backups {
                let name = format!("{directory}-node{}-{}", self.from, backups.last.saturating_add(1));
                backups.add(Backup {
                    expires,
                    reading: is_dated.then(|| BackupReadInfo::dated(Timestamp(order))),
                    copy: if served.is_none() { ServiceName::parse(&name).ok() } else { None },
                    ..Backup::new(now, content, location)
                });
            }
        }

        change.update_file_standby(id, |record| {
            record.former.remove(&self.from);
        });
        Ok(Outcome::Done)
    }
}

/// The place where the files of a former primary are to be kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DueRescue {
    /// The node that gets the files.
    pub to: NodeId,
    /// The number of the files on that node.
    pub number: u64,
}

impl State {
    /// Returns the takeover that is possible for the files of an application, or else the reason why there is none.
    pub(super) fn check_takeover(&self, owner: &Application) -> Result<TakeoverPlan, String> {
        if owner.replication.is_some() {
            return Err("the standby of a PostgreSQL takes over by itself".to_owned());
        }
        let Some((from, (copy, at))) = owner.data_node.zip(owner.file_standby.complete) else {
            return Err("it has no standby with a complete copy".to_owned());
        };
        if owner.orders().filter_map(|order| order.moves()).any(|moves| moves.has_arrived || moves.is_takeover) {
            return Err("it is being moved: wait, or abort its job, which `pm job list` shows".to_owned());
        }
        if !self.is_silent(from) {
            let source = self.describe_node(from);
            let command = self.move_command(owner).unwrap_or_default();
            return Err(format!("{source} responds, so no write needs to be lost: run {command}"));
        }

        let node = copy.node;
        let target = self.describe_node(node);
        if self.is_being_emptied(node) {
            return Err(format!(
                "its standby is on {target}, which is drained: `pm node undrain {node}` lets it take over"
            ));
        }
        if !self.can_take_files(owner, node) {
            return Err(format!(
                "its standby is on {target}, which cannot run it now: \
                 `pm node show {node}` shows its state and what it has"
            ));
        }

        Ok(TakeoverPlan { from, copy, at })
    }

    /// True if every live router and heart has caught up with this index of the log.
    pub fn has_reached_all_nodes(&self, index: Generation, reports: &NodeReports) -> bool {
        let mut hearts = self.nodes_with_role(Role::Heart).filter(|node| !self.is_silent(node.node.id));
        self.waits_for_routers(index, reports).is_empty()
            && hearts.all(|node| {
                let needed = node.assignment_generation.min(index);
                reports.hearts.get(&node.node.id).is_some_and(|heart| heart.report.assignment >= needed)
            })
    }

    /// True while this application, or an application that uses this server, could get a release for the new address
    /// of a server.
    pub fn is_old_address_in_use(&self, id: ApplicationId) -> bool {
        let Some(owner) = self.service_with_files(id).and_then(|(owner, _)| self.applications.get(&owner)) else {
            return false;
        };

        let borrowers = self.borrowers(owner.id).map(|(borrower, _)| borrower);
        std::iter::once(owner).chain(borrowers).any(|application| {
            application.stopped.is_none()
                && application.data_node.is_none_or(|node| !self.is_silent(node))
                && self.is_outdated(application.id)
        })
    }

    /// The directories of an application, and for a server that runs from an image, the service that it serves.
    fn services_of_files(&self, id: ApplicationId) -> Vec<(ApplicationId, ServiceName)> {
        let Some(owner) = self.applications.get(&id) else {
            return Vec::new();
        };

        let served =
            owner.serves.iter().filter(|served| self.image_server(served.application, &served.service).is_some());
        let directories = owner.directory_names().map(|name| (id, name.clone()));
        directories.chain(served.map(|served| (served.application, served.service.clone()))).collect()
    }

    /// The numbers of the files that were set aside on a former primary.
    pub fn files_left_on(&self, id: ApplicationId, node: NodeId) -> BTreeSet<u64> {
        self.services_of_files(id)
            .into_iter()
            .filter_map(|(application, service)| self.backups_of(application, &service))
            .flat_map(|backups| &backups.kept)
            .filter(|backup| backup.left_on == Some(node))
            .filter_map(|backup| {
                let BackupLocation::Beside { order, .. } = backup.place else {
                    return None;
                };
                Some(order)
            })
            .collect()
    }

    /// The node that gets the files of a former primary, and their number there. None until the former primary
    /// responds and has no instance of the application.
    pub fn due_rescue(&self, id: ApplicationId, from: NodeId) -> Option<DueRescue> {
        let owner = self.applications.get(&id)?;
        let number = *owner.file_standby.former.get(&from)?;
        if self.is_silent(from) || self.instances_of_application(owner).any(|instance| instance.node == from) {
            return None;
        }

        Some(DueRescue { to: self.node_of_steady_files(owner)?, number })
    }
}

impl Transition<'_> {
    /// Changes each list of backups that can name files next to the directories of an application.
    pub(crate) fn update_set_aside(&mut self, id: ApplicationId, update: impl Fn(&mut Vec<Backup>)) {
        for (application, service) in self.state.services_of_files(id) {
            if let Some(backups) = self.application(application).and_then(|owner| owner.backups.get_mut(&service)) {
                update(&mut backups.kept);
            }
        }
    }

    /// Records that files have arrived on a node, which uses up a standby's copy there.
    pub(crate) fn record_arrival(&mut self, id: ApplicationId, moves: Move) {
        let has_source = self.state.is_node(moves.from);

        // The number of the old machine's files is the time before which they have all writes.
        let copied_at =
            self.state.applications.get(&id).and_then(|owner| owner.file_standby.complete).map(|(_, at)| at);
        let silent_since = self.state.nodes.get(&moves.from).and_then(|node| node.silent_since);
        let written_before = match silent_since.max(copied_at) {
            Some(at) if self.state.supports(Feature::SetAsideCopies) => at,
            Some(_) | None => self.now(),
        };

        self.update_file_standby(id, |record| {
            record.abandon_copy_on(moves.to);
            record.trouble = None;
            if moves.is_takeover && has_source {
                record.former.insert(moves.from, written_before.0);
            }
        });
        if !moves.is_takeover {
            return;
        }

        let Some(owner) = self.application(id) else {
            return;
        };
        owner.lost.clear();

        // A standby does not have the files that were set aside. They come with the old machine's files.
        let is_awaited = has_source && self.state.supports(Feature::SetAsideCopies);
        self.update_set_aside(id, |backups| {
            for backup in backups.iter_mut().filter(|backup| is_awaited && !backup.is_stored()) {
                backup.left_on.get_or_insert(moves.from);
            }
            backups.retain(Backup::outlives_live_data);
        });

        // The user has accepted that the old processes may still run. Leased instances stop by themselves.
        let lost_instances: Vec<_> = self
            .state
            .versions_of(id)
            .flat_map(|version| self.state.instances_of(version))
            .filter(|instance| instance.seen.state == InstanceState::Lost && !self.state.is_leased(instance))
            .map(|instance| instance.id)
            .collect();
        for instance in lost_instances {
            if let Some(instance) = self.instance(instance) {
                instance.quiet = true;
            }
        }

        self.touch_owner(id);
    }
}
