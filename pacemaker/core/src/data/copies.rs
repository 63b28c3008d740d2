//! The copies of a service's data: where they are, how old, and whether they are proven.
//!
//! Every view and every recovery asks [`State::copies_of`]. `data_risks` turns the answer into advice.

use std::cmp::Reverse;

use common::api::backups::BackupReason;
use common::api::data_copies::{CopyKind, DataCopy};
use common::assignment::PackageReference;
use common::id::{NodeId, ServiceName};
use common::node::Role;
use common::protocol::Feature;

use crate::records::applications::Application;
use crate::records::backups::{Backup, BackupLocation};
use crate::records::outcome::Rejection;
use crate::records::replication::Replication;
use crate::state::State;

impl State {
    /// The current copies, and then those that can be restored: the newest first, and one that failed its test last.
    pub(crate) fn copies_of(
        &self,
        application: &Application,
        service: &ServiceName,
    ) -> Vec<DataCopy> {
        if self.check_backed_up(application, service).is_err() {
            return Vec::new();
        }
        let mut copies = self.current_copies(application, service);
        let Some(backups) = application.backups.get(service) else {
            return copies;
        };
        // Uploads, recoveries of an earlier time and replaced data are not what the service had last.
        let stored = backups
            .kept
            .iter()
            .rev()
            .filter(|backup| match backup.occasion {
                None => backup.expires.is_none(),
                Some(BackupReason::Import | BackupReason::Clone | BackupReason::Deletion) => true,
                Some(BackupReason::Upload | BackupReason::Recovery) => false,
            });
        copies.extend(stored.map(|backup| {
            let has_failed = backups
                .failed_test()
                .is_some_and(|test| test.backup == backup.number);
            let is_tested = has_failed || backups.last_good() == Some(backup.number);
            DataCopy {
                backup: Some(backup.number),
                is_proven: is_tested.then_some(!has_failed),
                ..self.stored_copy(CopyKind::Backup, std::slice::from_ref(backup))
            }
        }));
        copies.extend(
            backups
                .archive
                .chains
                .last()
                .map(|chain| self.stored_copy(CopyKind::Archive, &chain.files)),
        );
        copies.sort_by_key(|copy| (copy.is_proven == Some(false), copy.at.map(Reverse)));
        copies
    }

    /// What a restore without a number takes: the last backup of a live service, or the best copy of lost data.
    pub(super) fn default_source(
        &self,
        application: &Application,
        service: &ServiceName,
    ) -> Result<Backup, Rejection> {
        let is_lost =
            self.supports(Feature::DataJobs) && self.lost_directory(application, service).is_some();
        let best = self
            .copies_of(application, service)
            .into_iter()
            .find(DataCopy::is_stored)
            .filter(|_| is_lost);
        match best {
            Some(DataCopy {
                kind: CopyKind::Archive,
                at: Some(at),
                ..
            }) => Ok(Backup::new(
                at,
                PackageReference::empty(),
                BackupLocation::Archive,
            )),
            best => self.backup(application.id, service, best.and_then(|copy| copy.backup)),
        }
    }

    fn current_copies(&self, application: &Application, service: &ServiceName) -> Vec<DataCopy> {
        let Ok((owner, _)) = self.owner_of_files(application, service) else {
            return vec![copy(
                CopyKind::Live,
                "outside the cluster".to_owned(),
                Vec::new(),
            )];
        };
        let live = owner.data_node.map(|node| (CopyKind::Live, node));
        let standby = owner
            .wanted_standby()
            .and_then(Replication::successor)
            .filter(|node| !self.is_silent(*node));
        let all = live
            .into_iter()
            .chain(standby.map(|node| (CopyKind::Standby, node)));
        // The empty place that waits for a restore is no copy.
        let all = all.filter(|_| self.lost_directory(application, service).is_none());
        let on_node = |kind, node| copy(kind, format!("on node {node}"), vec![node]);
        let files = owner.file_standby.complete;
        let files = files.filter(|(files, _)| !self.is_silent(files.node));
        let files = files.map(|(files, at)| DataCopy {
            at: Some(at),
            ..on_node(CopyKind::Standby, files.node)
        });
        all.map(|(kind, node)| on_node(kind, node))
            .chain(files)
            .collect()
    }

    /// A copy that needs all these files.
    fn stored_copy(&self, kind: CopyKind, files: &[Backup]) -> DataCopy {
        let mut nodes = Vec::new();
        if files
            .iter()
            .any(|file| file.place == BackupLocation::Pacemakers)
        {
            nodes.extend(
                self.nodes
                    .values()
                    .filter(|node| node.has_role(Role::Pacemaker))
                    .map(|node| node.node.id),
            );
        }
        let location = match nodes[..] {
            [] => "in the bucket".to_owned(),
            [node] => format!("on node {node}"),
            _ => "on the pacemakers".to_owned(),
        };
        DataCopy {
            at: files.last().map(Backup::data_time),
            ..copy(kind, location, nodes)
        }
    }
}

const fn copy(kind: CopyKind, location: String, nodes: Vec<NodeId>) -> DataCopy {
    DataCopy {
        kind,
        backup: None,
        at: None,
        location,
        nodes,
        is_proven: None,
    }
}
