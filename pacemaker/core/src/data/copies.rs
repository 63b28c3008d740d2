//! The copies of services, of data that was set aside, and of the cluster's state: where they are, and how old.
//!
//! Every view and every recovery asks [`State::copies_of`]. `risks` turns the answer into advice.

use std::cmp::Reverse;

use common::api::backups::BackupReason;
use common::api::data_copies::{CopyKind, DataCopy};
use common::api::services::{BackupView, EarlierFiles};
use common::assignment::PackageReference;
use common::id::{NodeId, ServiceName};
use common::node::Role;
use common::protocol::Feature;

use crate::records::applications::Application;
use crate::records::backups::{Backup, BackupLocation, Backups};
use crate::records::outcome::Rejection;
use crate::records::replication::Replication;
use crate::state::State;

impl State {
    /// The current copies, and then the copies that can be restored, newest first. A copy that failed its test is last.
    pub fn copies_of(&self, application: &Application, service: &ServiceName) -> Vec<DataCopy> {
        if self.check_backed_up(application, service).is_err() {
            return Vec::new();
        }

        let mut copies = self.current_copies(application, service);
        let Some(backups) = application.backups.get(service) else {
            return copies;
        };

        // Uploads, recoveries of an earlier time and replaced data are not what the service had last.
        let restorable = backups.kept.iter().rev().filter(|backup| match backup.occasion {
            None => backup.expires.is_none(),
            Some(BackupReason::Import | BackupReason::Clone | BackupReason::Deletion) => true,
            Some(BackupReason::Upload | BackupReason::Recovery) => false,
        });
        copies.extend(restorable.map(|backup| {
            let has_failed = backups.failed_test().is_some_and(|test| test.backup == backup.number);
            let is_tested = has_failed || backups.last_good() == Some(backup.number);
            DataCopy {
                backup: Some(backup.number),
                is_proven: is_tested.then_some(!has_failed),
                ..self.stored_copy(CopyKind::Backup, std::slice::from_ref(backup))
            }
        }));
        copies.extend(backups.archive.chains.last().map(|chain| DataCopy {
            is_proven: backups.archive.tested.as_ref().map(|test| test.failure.is_none()),
            ..self.stored_copy(CopyKind::Archive, &chain.files)
        }));

        copies.sort_by_key(|copy| (copy.is_proven == Some(false), copy.at.map(Reverse)));
        copies
    }

    /// The source of a restore without a number: the last backup of a live service, or the best copy of lost data.
    pub(super) fn default_source(&self, application: &Application, service: &ServiceName) -> Result<Backup, Rejection> {
        let has_lost_directory =
            self.supports(Feature::DataJobs) && self.lost_directory(application, service).is_some();
        let is_lost = has_lost_directory || self.is_dropped(application.id, service);
        let best =
            if is_lost { self.copies_of(application, service).into_iter().find(DataCopy::is_stored) } else { None };

        match best {
            Some(DataCopy { kind: CopyKind::Archive, at: Some(at), .. }) => {
                Ok(Backup::new(at, PackageReference::empty(), BackupLocation::Archive))
            }
            best => self.backup(application.id, service, best.and_then(|copy| copy.backup)),
        }
    }

    fn current_copies(&self, application: &Application, service: &ServiceName) -> Vec<DataCopy> {
        let Ok((owner, _)) = self.owner_of_files(application, service) else {
            return vec![copy(CopyKind::Live, "outside the cluster".to_owned(), Vec::new())];
        };

        let on_node = |kind, node: NodeId| copy(kind, format!("on node {node}"), vec![node]);
        let mut copies = Vec::new();

        // The empty directory that waits for a restore is not a copy.
        if self.lost_directory(application, service).is_none() {
            let standby = owner.wanted_standby().and_then(Replication::successor).filter(|node| !self.is_silent(*node));
            copies.extend(owner.data_node.map(|node| on_node(CopyKind::Live, node)));
            copies.extend(standby.map(|node| on_node(CopyKind::Standby, node)));
        }
        if let Some((files, at)) = owner.file_standby.complete
            && !self.is_silent(files.node)
        {
            copies.push(DataCopy { at: Some(at), ..on_node(CopyKind::Standby, files.node) });
        }

        copies
    }

    /// The copies of the cluster's state: the live state, and the newest backup that has passed its check.
    pub(crate) fn copies_of_cluster(&self) -> Vec<DataCopy> {
        let intact = self.cluster_backups.all().rfind(|backup| backup.missing == 0 && backup.fault.is_none());
        let backup = intact.map(|backup| DataCopy {
            at: Some(backup.at),
            ..copy(CopyKind::Backup, "in the bucket".to_owned(), Vec::new())
        });
        [self.on_pacemakers(CopyKind::Live)].into_iter().chain(backup).collect()
    }

    /// The backups of a service with their locations, in order of preference. Backups on a lost machine are left out.
    pub(crate) fn backup_views(&self, application: &Application, service: &ServiceName) -> Vec<BackupView> {
        let backups = application.backups.get(service).into_iter().flat_map(Backups::by_preference);
        backups
            .filter_map(|backup| {
                let location = if backup.is_stored() {
                    self.stored_copy(CopyKind::Backup, std::slice::from_ref(backup)).location
                } else if let Some(node) = backup.left_on {
                    format!("on node {node}, which is away")
                } else if self.lost_directory(application, service).is_some() {
                    return None;
                } else if let Some((node, _)) = self.node_of_data(application.id, service) {
                    format!("on node {node}")
                } else {
                    "on its server".to_owned()
                };
                Some(BackupView { location: Some(location), ..backup.view() })
            })
            .collect()
    }

    /// The files that a managed server had before takeovers.
    pub(crate) fn earlier_files(&self, server: &Application) -> Vec<EarlierFiles> {
        server
            .backups
            .iter()
            .flat_map(|(directory, backups)| {
                self.backup_views(server, directory).into_iter().map(move |backup| {
                    let name = self.application_argument(server.id);
                    let number = backup.number;
                    let is_here = backups.kept.iter().any(|kept| kept.number == number && kept.left_on.is_none());
                    let command = is_here.then(|| format!("pm service restore {name} {directory} --backup {number}"));
                    EarlierFiles { backup, command }
                })
            })
            .collect()
    }

    fn on_pacemakers(&self, kind: CopyKind) -> DataCopy {
        let nodes: Vec<NodeId> = self.nodes_with_role(Role::Pacemaker).map(|node| node.node.id).collect();
        let location = match nodes[..] {
            [node] => format!("on node {node}"),
            _ => "on the pacemakers".to_owned(),
        };
        copy(kind, location, nodes)
    }

    /// A copy that needs all these files. The cluster's backup includes the files that pacemakers kept when it was
    /// made.
    fn stored_copy(&self, kind: CopyKind, files: &[Backup]) -> DataCopy {
        let cluster_backup =
            self.cluster_backups.kept.last().filter(|backup| backup.missing == 0 && backup.fault.is_none());
        let is_in_bucket = |file: &Backup| {
            file.place != BackupLocation::Pacemakers
                || cluster_backup.is_some_and(|cluster_backup| file.at <= cluster_backup.at)
        };

        let located = if files.iter().all(is_in_bucket) {
            copy(kind, "in the bucket".to_owned(), Vec::new())
        } else {
            self.on_pacemakers(kind)
        };
        DataCopy { at: files.last().map(Backup::data_time), ..located }
    }
}

const fn copy(kind: CopyKind, location: String, nodes: Vec<NodeId>) -> DataCopy {
    DataCopy { kind, backup: None, at: None, location, nodes, is_proven: None }
}
