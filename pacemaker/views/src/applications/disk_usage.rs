//! Attributes the parts of the nodes' data directories to applications.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use common::api::disks::{ApplicationDisk, DiskMeasurement, DiskPart, NodeDisk};
use common::digest::Digest;
use common::id::{ApplicationId, VersionId};
use common::node::Node;
use pacemaker_core::State;

/// A column of [`ApplicationDisk`].
type Column = fn(&mut ApplicationDisk) -> &mut u64;

/// The applications of packages and versions. A package that several applications share counts for one of them.
#[derive(Default)]
struct Owners<'a> {
    packages: BTreeMap<&'a Digest, (ApplicationId, Column)>,
    versions: BTreeMap<VersionId, ApplicationId>,
}

/// The use of each node's disk by application, from its measurement or the reason why it has no measurement.
pub fn disks(state: &State, measured: Vec<(Node, Result<DiskMeasurement, String>)>) -> Vec<NodeDisk> {
    let owners = owners(state);

    measured
        .into_iter()
        .map(|(node, measurement)| {
            let failure = measurement.as_ref().err().cloned();
            // After a failure, the row is empty, and `failure` says why.
            let measurement = measurement.unwrap_or_default();
            let applications = by_application(state, &owners, &measurement);
            let totals = applications.iter().map(ApplicationDisk::total);
            NodeDisk {
                node: node.id,
                name: node.description.name,
                failure,
                fill: measurement.fill,
                platform: totals.fold(measurement.total, u64::saturating_sub),
                applications,
                large_entries: measurement.large_entries,
            }
        })
        .collect()
}

fn owners(state: &State) -> Owners<'_> {
    let mut owners = Owners::default();
    for (id, application) in state.applications().iter() {
        for backup in application.backup_contents() {
            owners.packages.insert(&backup.digest, (*id, |row| &mut row.backups));
        }
        for version in application.versions.values() {
            owners.versions.insert(version.id, *id);
            for toolchain in version.spec.toolchains() {
                owners.packages.insert(&toolchain.package.digest, (*id, |row| &mut row.toolchains));
            }
            for package in version.own_packages() {
                for digest in state.parts_of(&package.digest).iter().chain([&package.digest]) {
                    owners.packages.insert(digest, (*id, |row| &mut row.versions));
                }
            }
        }
    }
    owners
}

fn by_application(state: &State, owners: &Owners<'_>, measured: &DiskMeasurement) -> Vec<ApplicationDisk> {
    let mut rows: BTreeMap<ApplicationId, ApplicationDisk> = BTreeMap::new();
    for (part, bytes) in measured.parts.iter().chain(&measured.newer_parts).chain(&measured.newest_parts) {
        let Some((owner, column)) = owner_of(state, owners, part) else { continue };
        let Some((id, empty_row)) = empty_row(state, owner) else { continue };
        let sum = column(rows.entry(id).or_insert(empty_row));
        *sum = sum.saturating_add(*bytes);
    }

    let mut rows: Vec<ApplicationDisk> = rows.into_values().collect();
    rows.sort_by_key(|row| Reverse(row.total()));
    rows
}

fn owner_of(state: &State, owners: &Owners<'_>, part: &DiskPart) -> Option<(ApplicationId, Column)> {
    let instance_owner = |id| state.instances().get(id).map(|instance| instance.application);
    Some(match part {
        DiskPart::Data(id) => (*id, |row| &mut row.data),
        DiskPart::Cache(id) => (*id, |row| &mut row.cache),
        DiskPart::OldLogs(id) => (*id, |row| &mut row.logs),
        DiskPart::Log(id) => (instance_owner(id)?, |row| &mut row.logs),
        DiskPart::Temporary(id) => (instance_owner(id)?, |row| &mut row.temporary),
        DiskPart::Written(id) => (instance_owner(id)?, |row| &mut row.unkept),
        DiskPart::Retained(id) => (*id, |row| &mut row.unkept),
        DiskPart::Files(id) => (instance_owner(id)?, |row| &mut row.versions),
        DiskPart::Tree(id) => (*owners.versions.get(id)?, |row| &mut row.versions),
        DiskPart::ReleasePart(id) => (*id, |row| &mut row.versions),
        DiskPart::Package(digest) => *owners.packages.get(digest)?,
    })
}

/// The row of an application. A managed server has the row of the application that uses it.
fn empty_row(state: &State, id: ApplicationId) -> Option<(ApplicationId, ApplicationDisk)> {
    let id = state.owner_or_self(id);
    let (name, workspace) = state.application_name(id)?;
    let row = ApplicationDisk {
        workspace: workspace.clone(),
        name: name.clone(),
        data: 0,
        backups: 0,
        versions: 0,
        logs: 0,
        cache: 0,
        temporary: 0,
        unkept: 0,
        toolchains: 0,
    };
    Some((id, row))
}
