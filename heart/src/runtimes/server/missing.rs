//! Watches whether the programs of this node's managed servers are still installed. A server keeps running without
//! them, so nothing else would notice before its next start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::assignment::{AssignedInstance, Assignment, MissingProgram};
use common::toolchain::range;
use tokio::sync::watch;

use super::{KINDS, postgres};
use crate::cluster::follow::Assignments;
use crate::machine::directories::Directories;
use crate::runtimes::Installed;

/// The time between two checks. While nothing is missing, a check only looks at two files per server.
const INTERVAL: Duration = Duration::from_secs(5);

/// The programs that the last search has found, by runtime.
type KnownPrograms = BTreeMap<&'static str, Vec<Installed>>;

/// Publishes the missing programs until the receiver is dropped.
pub(crate) fn watch_programs(
    assignments: Assignments,
    directories: Directories,
) -> watch::Receiver<Vec<MissingProgram>> {
    let (sender, receiver) = watch::channel(Vec::new());
    host::spawn(async move {
        let mut known = KnownPrograms::new();
        let mut clock = host::ticker(INTERVAL);
        loop {
            tokio::select! {
                () = sender.closed() => return,
                _ = clock.tick() => {}
            }
            let assignment: Option<Arc<Assignment>> = assignments.borrow().clone();
            let directories = directories.clone();
            let checked = host::spawn_blocking(move || {
                let all = assignment.as_ref().map_or(&[][..], |assignment| &assignment.instances);
                let missing = all.iter().filter_map(|instance| check(instance, all, &directories, &mut known));
                let missing: Vec<MissingProgram> = missing.collect();
                (missing, known)
            });
            // This fails only while the process ends.
            let Ok((missing, found)) = checked.await else {
                return;
            };
            known = found;
            sender.send_replace(missing);
        }
    });
    receiver
}

/// The program that an instance lacks, if it is a managed server. The toolchains of all its releases count, because the
/// release before an upgrade stays assigned, although it cannot read the new data.
fn check(
    instance: &AssignedInstance,
    all: &[AssignedInstance],
    directories: &Directories,
    known: &mut KnownPrograms,
) -> Option<MissingProgram> {
    let plugin = instance.runtime.plugin.as_str();
    let kind = KINDS.iter().find(|kind| kind.runtime == plugin)?;
    let server = instance.subject.application_id;
    let data = directories.data(server).join(instance.directories.first()?);
    // Only PostgreSQL has such a directory, once it has started. The other servers run in any version.
    let major = postgres::major_of_data(&data.join(postgres::LIVE)).ok();
    let releases = all.iter().filter(|other| other.subject.application_id == server);
    let mut toolchains = releases.flat_map(|release| release.runtime.toolchains());
    if toolchains.any(|toolchain| major.is_none_or(|major| range::numbers(&toolchain.version).first() == Some(&major)))
    {
        return None;
    }
    let has_program = |installed: &[Installed]| {
        let is_usable = |one: &Installed| major.is_none_or(|major| one.version.major() == major);
        let mut usable = installed.iter().filter(|one| is_usable(one));
        usable.any(|one| one.program.exists())
    };
    let installed = known.entry(kind.runtime).or_default();
    if !has_program(installed) {
        let found = kind.programs.installed();
        *installed = found.installed;
        // A slow program is not missing.
        found.is_complete.then_some(())?;
    }
    (!has_program(installed)).then_some(MissingProgram { server, major })
}
