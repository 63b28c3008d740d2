//! The end of a takeover (`data::takeover`): recording the arrival, and rescuing what only the old machine has.
//!
//! ```text
//! TakeOver ─► routers and peers drop the old instances ─► the copy is put in place ─► the rest is like a move
//! the old machine is back ─► its files are copied next to the live ones ─► RecordRescue
//! ```

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::PackageReference;
use common::id::{ApplicationId, NodeId, ServiceName};
use common::instance::InstanceState;
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::applications::files::touch_owner;
use crate::data::backups::plans::backups_mut;
use crate::data::standbys::files::{abandon_copy_on, node_of_steady_files};
use crate::data::{file_copies, lost_writes};
use crate::instances::leases::is_leased;
use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{copies, data_owners, service_kinds};
use crate::records::backups::{Backup, BackupLocation, BackupReadInfo};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::replication::TakeoverLoss;
use crate::records::services::Move;
use crate::records::users::PLATFORM;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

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
    /// When the files were last changed, by the clock of the former primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_write: Option<Timestamp>,
}

impl LogCommand for RecordRescue {
    fn needs(&self) -> Option<Feature> {
        self.last_write.map(|_| Feature::AnnouncedLosses)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let (application, service) = data_owners::service_with_files(state, self.application)?;
        let node = state.describe_node(self.from);
        let text = format!("kept the data that {node} had of `{service}` as a backup for a week");
        Some(AuditMessage::application(application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let now = change.now();
        let rescue = due_rescue(change.state, id, self.from);
        let Some(DueRescue { number: order, .. }) = rescue.filter(|rescue| rescue.to == self.to) else {
            return Err(stale("the live files have moved"));
        };

        // The data that had been set aside on the old machine has arrived with its files.
        let expires = Some(now.after(REPLACED_DATA_KEPT));
        file_copies::update_set_aside(change, id, |backups| {
            for backup in backups.iter_mut().filter(|backup| backup.left_on == Some(self.from)) {
                backup.left_on = None;
                backup.expires = expires;
            }
        });

        // The machine's clock may be wrong, but the files have at least the writes that the cluster knew of.
        let data_time = self.last_write.unwrap_or_default().min(now).max(Timestamp(order));
        let is_dated = change.state.follows(ReplayRule::SetAsideCopies);
        let owner = change.state.find_application(id)?;
        // The backups of a server that runs from an image are files too, but its service cannot have named copies.
        let served = owner
            .serves
            .clone()
            .filter(|served| service_kinds::image_server(change.state, served.application, &served.service).is_some());
        for directory in owner.directory_names().cloned().collect::<Vec<_>>() {
            let Some(&size) = self.sizes.get(&directory) else {
                continue;
            };

            let content = PackageReference { size, ..PackageReference::empty() };
            let location = BackupLocation::Beside { order, is_part: false };
            let backups = match &served {
                Some(served) => backups_mut(change, served.application, &served.service),
                None => backups_mut(change, id, &directory),
            };
            if let Some(backups) = backups {
                let name = format!("{directory}-node{}-{}", self.from, backups.last.saturating_add(1));
                backups.add(Backup {
                    expires,
                    reading: is_dated.then(|| BackupReadInfo::dated(data_time)),
                    copy: if served.is_none() { ServiceName::parse(&name).ok() } else { None },
                    ..Backup::new(now, content, location)
                });
            }
        }

        file_copies::update_file_standby(change, id, |record| {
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

/// The numbers of the files that were set aside on a former primary.
pub fn files_left_on(state: &State, id: ApplicationId, node: NodeId) -> BTreeSet<u64> {
    file_copies::services_of_files(state, id)
        .into_iter()
        .filter_map(|(application, service)| copies::backups_of(state, application, &service))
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
pub fn due_rescue(state: &State, id: ApplicationId, from: NodeId) -> Option<DueRescue> {
    let owner = state.applications.get(&id)?;
    let number = *owner.file_standby.former.get(&from)?;
    if state.is_silent(from) || state.instances_of_application(owner).any(|instance| instance.node == from) {
        return None;
    }

    Some(DueRescue { to: node_of_steady_files(state, owner)?, number })
}

/// Records that files have arrived on a node, which uses up a standby's copy there.
pub(crate) fn record_arrival(change: &mut Transition<'_>, id: ApplicationId, moves: Move) {
    let has_source = change.state.is_node(moves.from);

    // The number of the old machine's files is the time before which they have all writes.
    let copied_at = change.state.applications.get(&id).and_then(|owner| owner.file_standby.complete).map(|(_, at)| at);
    let silent_since = change.state.nodes.get(&moves.from).and_then(|node| node.silent_since);
    let written_before = match silent_since.max(copied_at) {
        Some(at) if change.state.follows(ReplayRule::SetAsideCopies) => at,
        Some(_) | None => change.now(),
    };

    file_copies::update_file_standby(change, id, |record| {
        abandon_copy_on(record, moves.to);
        record.trouble = None;
        if moves.is_takeover && has_source {
            record.former.insert(moves.from, written_before.0);
        }
    });
    if !moves.is_takeover {
        return;
    }

    let Some(owner) = change.application(id) else {
        return;
    };
    owner.lost.clear();

    let requested_by =
        owner.orders().find(|order| order.moves().is_some()).and_then(|order| order.requested_by.as_ref());
    let is_accepted = requested_by.is_some_and(|name| name != PLATFORM);
    if let Some(since) = copied_at
        && change.state.supports(Feature::AnnouncedLosses)
    {
        let at = change.now();
        let loss = TakeoverLoss { node: moves.from, number: written_before.0, since, at, is_accepted, trouble: None };
        lost_writes::record_loss(change, id, loss);
    }

    // A standby does not have the files that were set aside. They come with the old machine's files.
    let is_awaited = has_source && change.state.follows(ReplayRule::SetAsideCopies);
    file_copies::update_set_aside(change, id, |backups| {
        for backup in backups.iter_mut().filter(|backup| is_awaited && !backup.is_stored()) {
            backup.left_on.get_or_insert(moves.from);
        }
        backups.retain(Backup::outlives_live_data);
    });

    // The user has accepted that the old processes may still run. Leased instances stop by themselves.
    let lost_instances: Vec<_> = change
        .state
        .versions_of(id)
        .flat_map(|version| change.state.instances_of(version))
        .filter(|instance| instance.seen.state == InstanceState::Lost && !is_leased(change.state, instance))
        .map(|instance| instance.id)
        .collect();
    for instance in lost_instances {
        if let Some(instance) = change.instance(instance) {
            instance.quiet = true;
        }
    }

    touch_owner(change, id);
}
