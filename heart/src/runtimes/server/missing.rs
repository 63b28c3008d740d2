//! Watches whether the programs of this node's managed servers are still installed. A server keeps running without
//! them, so nothing else would notice before its next start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::assignment::{AssignedInstance, Assignment, MissingProgram};
use common::shared::Shared;
use common::toolchain::range;
use tokio::sync::watch;

use super::{KINDS, postgres};
use crate::cluster::follow::Assignments;
use crate::machine::directories::Directories;
use crate::runtimes::Installed;

/// The time between two checks. While nothing is missing, a check only looks at two files per server.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The programs that the last search has found, by runtime.
type KnownPrograms = BTreeMap<&'static str, Vec<Installed>>;

/// Publishes the missing programs until the receiver is dropped.
pub(crate) fn watch_programs(
    assignments: Assignments,
    directories: Directories,
) -> watch::Receiver<Vec<MissingProgram>> {
    let (sender, receiver) = watch::channel(Vec::new());
    host::spawn(async move {
        let mut known_programs = KnownPrograms::new();
        let mut ticker = host::ticker(CHECK_INTERVAL);
        loop {
            tokio::select! {
                () = sender.closed() => return,
                _ = ticker.tick() => {}
            }

            let assignment: Option<Arc<Assignment>> = assignments.borrow().clone();
            let directories = directories.clone();
            let checked = host::spawn_blocking(move || {
                let instances = assignment.as_ref().map_or(&[][..], |assignment| &assignment.instances);
                let missing: Vec<MissingProgram> = instances
                    .iter()
                    .filter_map(|instance| check(instance, instances, &directories, &mut known_programs))
                    .collect();
                (missing, known_programs)
            });

            // This fails only while the process ends.
            let Ok((missing, updated_programs)) = checked.await else {
                return;
            };
            known_programs = updated_programs;
            sender.send_replace(missing);
        }
    });
    receiver
}

/// The program that an instance lacks, if it is a managed server. The toolchains of all its releases count, because the
/// release before an upgrade stays assigned, although it cannot read the new data.
fn check(
    instance: &AssignedInstance,
    instances: &[Shared<AssignedInstance>],
    directories: &Directories,
    known_programs: &mut KnownPrograms,
) -> Option<MissingProgram> {
    let plugin = instance.runtime.plugin.as_str();
    let kind = KINDS.iter().find(|kind| kind.runtime == plugin)?;

    let server = instance.subject.application_id;
    let data = directories.data(server).join(instance.directories.first()?);
    // Only PostgreSQL has such a directory, once it has started. The other servers run in any version.
    let major = postgres::major_of_data(&data.join(postgres::LIVE_DIRECTORY)).ok();
    let releases = instances.iter().filter(|release| release.subject.application_id == server);
    let has_toolchain = releases
        .flat_map(|release| release.runtime.toolchains())
        .any(|toolchain| major.is_none_or(|major| range::numbers(&toolchain.version).first() == Some(&major)));
    if has_toolchain {
        return None;
    }

    let has_program = |versions: &[Installed]| {
        versions
            .iter()
            .filter(|installed| major.is_none_or(|major| installed.version.major() == major))
            .any(|installed| installed.program.exists())
    };

    let installed = known_programs.entry(kind.runtime).or_default();
    if !has_program(installed) {
        let search = kind.programs.installed();
        *installed = search.installed;
        // A slow program is not missing.
        if !search.is_complete {
            return None;
        }
    }
    (!has_program(installed)).then_some(MissingProgram { server, major })
}
