//! Release commands and detached one-off commands, which run only once even if the heart restarts.
//!
//! A file records each run before it starts, and later how it ended. If a heart finds a record without an end, the
//! heart or its machine stopped while the commands ran. They may have done anything, so they do not run again.

use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use common::assignment::{AssignedBuild, BuildState, PackageReference};
use common::instance::{Failure, FailureCode};
use tokio_util::sync::CancellationToken;

use super::{Shared, file_locks, remove};
use crate::failure::{disk_failure, failure};
use crate::instances::keep;
use crate::machine::directories::WorkDirectory;
use crate::process::kind::ProcessKind;
use crate::records;

/// How long to keep these records; pacemakers have long received the result by then.
const RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);

impl Shared {
    /// Runs the commands in the application's package, unless they have run before.
    pub(super) async fn run_release_commands(
        &self,
        assigned: &AssignedBuild,
        cancelled: &CancellationToken,
    ) -> Result<PackageReference, Failure> {
        let record = self.directories.release_command_record(assigned.job);
        let path = record.clone();
        match blocking_with(move || previous_state(&path)).await? {
            None => {}
            Some(BuildState::Succeeded { package }) => return Ok(package),
            Some(BuildState::Failed { failure }) => return Err(failure),
            Some(BuildState::Running) => return Err(interrupted_failure(assigned)),
        }

        let directory = self.directories.build(assigned.job);
        let outcome = async {
            let _toolchains = self.hold_toolchains(assigned.runtime.as_ref(), cancelled).await?;
            self.lay_out_job(assigned, &directory, cancelled).await?;

            let path = record.clone();
            let work_directory = directory.clone();
            let started = blocking_with(move || {
                // The time of the size file separates the package's files from the files that the commands create.
                fs::write(work_directory.package_size(), "0")?;
                write(&path, &BuildState::Running)?;
                fs::metadata(&path)?.modified()
            })
            .await?;

            tracing::info!(job = %assigned.job, "release or one-off commands started");
            let result = file_locks::run_and_sample(self, assigned, &directory, cancelled).await;
            // Commands that fail may have replaced kept files too.
            let work_directory = directory.clone();
            keep::blocking(move || keep::save_replaced(&work_directory)).await?;
            // When the agent shuts down, it ends the commands.
            result.map_err(
                |failure| if self.shutdown.is_cancelled() { interrupted_failure(assigned) } else { failure },
            )?;
            check_written(assigned, directory.clone(), started).await
        };
        let outcome = outcome.await.map(|()| assigned.source.clone());

        if let Err(failure) = &outcome {
            self.retain_databases(assigned, failure.fields.new_databases.clone()).await;
        }
        remove(&self.directories, assigned.job).await;
        if outcome.is_ok() && ProcessKind::of_build(assigned) == ProcessKind::ReleaseCommand {
            self.trees.hand_over(assigned.job);
        } else {
            self.trees.end_reservation(assigned.job);
        }

        let state = match &outcome {
            Ok(package) => BuildState::Succeeded { package: package.clone() },
            Err(failure) => BuildState::Failed { failure: failure.clone() },
        };
        // The result is valid even if it cannot be written to disk.
        if let Err(failure) = blocking_with(move || write(&record, &state)).await {
            tracing::error!(
                job = %assigned.job,
                reason = %failure.message,
                "could not record how release or one-off commands ended"
            );
        }
        outcome
    }

    /// Retains new databases without an extension, so that their paths become these files when they are kept.
    async fn retain_databases(&self, assigned: &AssignedBuild, paths: Vec<String>) {
        let directories = self.directories.clone();
        let job = assigned.job;
        let application = assigned.subject.application_id;
        let retained = keep::blocking(move || {
            if keep::has_file_without_extension(&directories.build(job), &paths) {
                keep::retained::retain_release(&directories, application, job)?;
            }
            Ok(())
        });
        if let Err(failure) = retained.await {
            tracing::warn!(%job, reason = %failure.message, "could not retain the database of release commands");
        }
    }
}

/// Fails if release commands have written a database that is not kept.
async fn check_written(assigned: &AssignedBuild, directory: WorkDirectory, started: SystemTime) -> Result<(), Failure> {
    if ProcessKind::of_build(assigned) != ProcessKind::ReleaseCommand {
        return Ok(());
    }

    let subject = assigned.subject.clone();
    let check = move || {
        keep::check_no_new_database(&directory, started, &subject)?;
        keep::check_no_lost_database(&directory, started, &subject)
    };
    keep::blocking(move || Ok(check())).await?
}

fn interrupted_failure(assigned: &AssignedBuild) -> Failure {
    let was_stopped = "the agent or its machine stopped while";
    if ProcessKind::of_build(assigned) == ProcessKind::OneOff {
        let text = format!("{was_stopped} the command ran, and it is not repeated automatically");
        return failure(FailureCode::Exited, text);
    }

    let text = format!(
        "{was_stopped} the commands ran, and they are not repeated automatically: \
         check what they did, then deploy again"
    );
    failure(FailureCode::ReleaseFailed, text)
}

async fn blocking_with<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, Failure> {
    host::blocking(work).await.map_err(disk_failure("record that the commands run"))
}

/// The state of an earlier run; none if this is the first.
fn previous_state(path: &Path) -> io::Result<Option<BuildState>> {
    match records::read(path) {
        Ok(state) => return Ok(Some(state)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }

    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
        remove_expired(directory)?;
    }
    Ok(None)
}

/// Writes the record; it survives a power cut after this returns.
fn write(path: &Path, state: &BuildState) -> io::Result<()> {
    host::write_private(path, &serde_json::to_vec(state)?)
}

fn remove_expired(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let age = SystemTime::now().duration_since(entry.metadata()?.modified()?);
        if age.is_ok_and(|age| age > RETENTION) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_command_state_is_persisted() {
        let temp_dir = tempfile::tempdir().unwrap();
        let path = temp_dir.path().join("releases/7");

        assert_eq!(previous_state(&path).unwrap(), None);
        write(&path, &BuildState::Running).unwrap();
        assert_eq!(previous_state(&path).unwrap(), Some(BuildState::Running));
        let ended = BuildState::Failed { failure: failure(FailureCode::ReleaseFailed, "no") };
        write(&path, &ended).unwrap();
        assert_eq!(previous_state(&path).unwrap(), Some(ended));
    }
}
