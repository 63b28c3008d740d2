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
    /// The current copies, and then those that can be restored: the newest first, and one that failed its test last.
    pub fn copies_of(&self, application: &Application, service: &ServiceName) -> Vec<DataCopy> {
        if self.check_backed_up(application, service).is_err() {
            return Vec::new();
        }
        let mut copies = self.current_copies(application, service);
        let Some(backups) = application.backups.get(service) else {
            return copies;
        };
        // Uploads, recoveries of an earlier time and replaced data are not what the service had last.
        let stored = backups.kept.iter().rev().filter(|backup| match backup.occasion {
            None => backup.expires.is_none(),
            Some(BackupReason::Import | BackupReason::Clone | BackupReason::Deletion) => true,
            Some(BackupReason::Upload | BackupReason::Recovery) => false,
        });
        copies.extend(stored.map(|backup| {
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

    /// What a restore without a number takes: the last backup of a live service, or the best copy of lost data.
    pub(super) fn default_source(&self, application: &Application, service: &ServiceName) -> Result<Backup, Rejection> {
        let is_lost = self.supports(Feature::DataJobs) && self.lost_directory(application, service).is_some()
            || self.is_dropped(application.id, service);
        let best = self.copies_of(application, service).into_iter().find(DataCopy::is_stored).filter(|_| is_lost);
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
        let live = owner.data_node.map(|node| (CopyKind::Live, node));
        let standby = owner.wanted_standby().and_then(Replication::successor).filter(|node| !self.is_silent(*node));
        let all = live.into_iter().chain(standby.map(|node| (CopyKind::Standby, node)));
        // The empty place that waits for a restore is no copy.
        let all = all.filter(|_| self.lost_directory(application, service).is_none());
        let on_node = |kind, node| copy(kind, format!("on node {node}"), vec![node]);
        let files = owner.file_standby.complete;
        let files = files.filter(|(files, _)| !self.is_silent(files.node));
        let files = files.map(|(files, at)| DataCopy { at: Some(at), ..on_node(CopyKind::Standby, files.node) });
        all.map(|(kind, node)| on_node(kind, node)).chain(files).collect()
    }

    /// The copies of the cluster's state: the live one, and the newest backup that has passed its check.
    pub(crate) fn copies_of_cluster(&self) -> Vec<DataCopy> {
        let mut backups = self.cluster_backups.all();
        let intact = backups.rfind(|backup| backup.missing == 0 && backup.fault.is_none());
        let backup = intact.map(|backup| DataCopy {
            at: Some(backup.at),
            ..copy(CopyKind::Backup, "in the bucket".to_owned(), Vec::new())
        });
        [self.on_pacemakers(CopyKind::Live)].into_iter().chain(backup).collect()
    }

    /// The backups of a service with their places, in the order of preference. Those of a lost machine are left out.
    pub(crate) fn backup_views(&self, application: &Application, service: &ServiceName) -> Vec<BackupView> {
        let backups = application.backups.get(service).into_iter().flat_map(Backups::by_preference);
        let views = backups.filter_map(|backup| {
            let location = match (backup.left_on, self.node_of_data(application.id, service)) {
                _ if backup.is_stored() => self.stored_copy(CopyKind::Backup, std::slice::from_ref(backup)).location,
                (Some(node), _) => format!("on node {node}, which is away"),
                _ if self.lost_directory(application, service).is_some() => return None,
                (None, Some((node, _))) => format!("on node {node}"),
                (None, None) => "on its server".to_owned(),
            };
            Some(BackupView { location: Some(location), ..backup.view() })
        });
        views.collect()
    }

    /// The files that a managed server had before takeovers.
    pub(crate) fn earlier_files(&self, server: &Application) -> Vec<EarlierFiles> {
        let all = server.backups.iter().flat_map(|(directory, backups)| {
            self.backup_views(server, directory).into_iter().map(move |backup| {
                let (typed, number) = (self.typed(server.id), backup.number);
                let is_here = backups.kept.iter().any(|kept| kept.number == number && kept.left_on.is_none());
                let command = is_here.then(|| format!("pm service restore {typed} {directory} --backup {number}"));
                EarlierFiles { backup, command }
            })
        });
        all.collect()
    }

    fn on_pacemakers(&self, kind: CopyKind) -> DataCopy {
        let pacemakers = self.nodes_with_role(Role::Pacemaker);
        let nodes: Vec<NodeId> = pacemakers.map(|node| node.node.id).collect();
        let location = match nodes[..] {
            [node] => format!("on node {node}"),
            _ => "on the pacemakers".to_owned(),
        };
        copy(kind, location, nodes)
    }

    /// A copy that needs all these files. The cluster's backup has those that pacemakers kept at its time.
    fn stored_copy(&self, kind: CopyKind, files: &[Backup]) -> DataCopy {
        let cluster = self.cluster_backups.kept.last().filter(|backup| backup.missing == 0 && backup.fault.is_none());
        let is_outside = |file: &Backup| {
            file.place != BackupLocation::Pacemakers || cluster.is_some_and(|cluster| file.at <= cluster.at)
        };
        let place = if files.iter().all(is_outside) {
            copy(kind, "in the bucket".to_owned(), Vec::new())
        } else {
            self.on_pacemakers(kind)
        };
        DataCopy { at: files.last().map(Backup::data_time), ..place }
    }
}

const fn copy(kind: CopyKind, location: String, nodes: Vec<NodeId>) -> DataCopy {
    DataCopy { kind, backup: None, at: None, location, nodes, is_proven: None }
}
