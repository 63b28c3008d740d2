//! Single files and folders of the backup of a directory: listing, downloading and restoring them.
//!
//! A restore is an import of an archive that has only the chosen files. The archive goes from the backup's packs to the
//! service's client, which replaces either all of these files or none.

use std::io;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State as Extracted;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::NoQuery;
use common::api::backup_files::{
    BackupArchiveQuery, BackupFileQuery, BackupListing, BackupListingQuery, BackupNames, FilesRestored, LIST_FILES,
    PACK_FILES, PATH_SEPARATOR, READ_FILE, RESTORE_FILES, RestoreFilesRequest,
};
use common::api::backups::BackupReason;
use common::file_backups::CatalogEntryType;
use common::id::{ApplicationId, ApplicationName, ServiceName};
use pacemaker_core::State;
use pacemaker_core::command::{OrderBackup, RecordTransfer};
use pacemaker_core::data::backups::BackupTask;
use pacemaker_core::instances::desired::has_no_process;
use pacemaker_core::limits::BACKUPS_PER_OCCASION_MAX;
use pacemaker_core::lookups::data_owners::workspace_flag;
use pacemaker_core::lookups::{copies, service_kinds};
use pacemaker_core::records::backups::{Backup, Backups, POINT_AUTHOR};

use crate::data;
use crate::data::backups::packs::PackedBackup;
use crate::data::backups::packs::selection::{
    FileSearch, FileSelection, FolderListing, ListingDepth, SelectionSummary,
};
use crate::http::Api;
use crate::http::authentication::Caller;
use crate::http::backups::{copy_failed, wait_for_order};
use crate::http::endpoint::{Call, Route, raw_route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::http::extract::{IdempotencyKey, Path, Query};
use crate::http::services::{propose_order, record_access};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        typed_route(&LIST_FILES, list),
        raw_route(&READ_FILE, get(read_file)),
        raw_route(&PACK_FILES, get(pack_files)),
        typed_route(&RESTORE_FILES, restore),
    ]
}

/// The backup that a request names.
struct SourceBackup {
    application: ApplicationId,
    service: ServiceName,
    number: u64,
    /// The application's name, for the commands that refusals suggest.
    name: ApplicationName,
    /// The flag that these commands need for the application's workspace.
    workspace: String,
    packed: PackedBackup,
}

impl SourceBackup {
    /// Refuses a backup that has no catalog.
    fn find(api: &Api, (application, service, number): BackupNames) -> ApiResult<Self> {
        let names = api.read(|state| {
            let record = state.applications().get(&application)?;
            Some((record.name.clone(), workspace_flag(&state.workspace_records().get(&record.workspace)?.stub)))
        });
        let (name, workspace) = names.ok_or_else(|| Failure::no_such_application(application))?;

        let backup = api.read(|state| {
            let backups = copies::backups_of(state, application, &service)?;
            backups.kept.iter().find(|backup| backup.number == number).cloned()
        });
        let Some(backup) = backup else {
            let reason = io::Error::new(io::ErrorKind::NotFound, format!("there is no backup {number}"));
            return Err(copy_failed(&service, &reason));
        };

        if !api.read(|state| service_kinds::is_directory(state, application, &service)) {
            let reason = format!("`{service}` is not a directory, so its backups have no single files.");
            return Err(Failure::bad_request("service_invalid", reason));
        }

        let Some(packed) = PackedBackup::of(&api.context, &api.packages, &backup) else {
            let reason = if backup.is_stored() {
                format!(
                    "Backup {number} is a single archive without a list of its files. Download all of it with \
                     `pm service backup {name} {service} --download {number}{workspace}`, or restore it as a copy with \
                     `pm service restore {name} {service} --backup {number} --into check{workspace}`."
                )
            } else if let Some(copy) = &backup.copy {
                format!(
                    "Backup {number} is a copy next to the live files, and has no list of its files. Open it with \
                     `pm service shell {name} {copy}{workspace}`."
                )
            } else {
                format!(
                    "Backup {number} has the files that a restore replaced, but no list of them. It can only be \
                     restored as a whole, with `pm service restore {name} {service} --backup {number}{workspace}`."
                )
            };
            return Err(Failure::bad_request("service_invalid", reason));
        };
        Ok(Self { application, service, number, name, workspace, packed })
    }

    async fn summarize(&self, paths: &[String]) -> ApiResult<SelectionSummary> {
        let summary = SelectionSummary::new(FileSelection::new(paths));
        let summary = self.packed.summarize(summary, |summary, entry| summary.add(&entry)).await;
        summary.map_err(|error| copy_failed(&self.service, &error))
    }

    /// Refuses unless the backup has all paths.
    async fn check_paths(&self, paths: &[String]) -> ApiResult<SelectionSummary> {
        // An empty path is more likely a script's unset variable than a wish for all files.
        if paths.is_empty() || paths.iter().any(String::is_empty) {
            let reason = "A path is missing or empty. Name a file or a folder, or `.` for all files.";
            return Err(Failure::bad_request("service_invalid", reason));
        }

        let summary = self.summarize(paths).await?;
        if let Some(path) = paths.iter().find(|path| !summary.has(path)) {
            return Err(self.no_such_path(path));
        }
        Ok(summary)
    }

    fn no_such_path(&self, path: &str) -> Failure {
        let Self { service, number, name, workspace, .. } = self;
        let reason = format!(
            "Backup {number} of `{service}` has no file or folder `{}`. \
             `pm service backup {name} {service} --list {number}{workspace}` lists its files.",
            path.escape_debug()
        );
        Failure::not_found("file_not_found", reason)
    }

    /// Records who reads the backup.
    async fn record_export(&self, api: &Api, caller: &Caller) -> ApiResult<()> {
        let access = RecordTransfer { application: self.application, service: self.service.clone(), is_import: false };
        record_access(api, caller, access).await
    }
}

async fn list(api: Arc<Api>, call: Call<BackupNames, BackupListingQuery>) -> ApiResult<BackupListing> {
    let source = SourceBackup::find(&api, call.path)?;
    let depth = if call.query.shallow { ListingDepth::Shallow } else { ListingDepth::Recursive };

    let listing = FolderListing::new(&call.query.path, depth);
    let listing = source.packed.summarize(listing, |listing, entry| listing.add(&entry)).await;
    let listing = listing.map_err(|error| copy_failed(&source.service, &error))?;
    listing.finish().ok_or_else(|| source.no_such_path(&call.query.path))
}

async fn read_file(
    Extracted(api): Extracted<Arc<Api>>,
    caller: Caller,
    Path(names): Path<BackupNames>,
    Query(query): Query<BackupFileQuery>,
) -> ApiResult<Response> {
    let source = SourceBackup::find(&api, names)?;
    let search = source.packed.summarize(FileSearch::new(&query.path), |search, entry| search.add(&entry)).await;
    let search = search.map_err(|error| copy_failed(&source.service, &error))?;
    let entry = search.entry.ok_or_else(|| source.no_such_path(&query.path))?;

    let obstacle = match entry.file_type() {
        CatalogEntryType::File if search.has_log => Some("an SQLite database whose last changes are in another file"),
        CatalogEntryType::File => None,
        CatalogEntryType::Folder => Some("a folder"),
        CatalogEntryType::Link => Some("a symbolic link"),
        CatalogEntryType::Pipe | CatalogEntryType::Device => Some("not a regular file"),
    };
    if let Some(obstacle) = obstacle {
        let reason = format!(
            "`{}` is {obstacle}. Download it as an archive, with `--path` instead of `--file`.",
            query.path.escape_debug()
        );
        return Err(Failure::bad_request("service_invalid", reason));
    }

    source.record_export(&api, &caller).await?;
    Ok(Body::from_stream(source.packed.file(entry)).into_response())
}

async fn pack_files(
    Extracted(api): Extracted<Arc<Api>>,
    caller: Caller,
    Path(names): Path<BackupNames>,
    Query(query): Query<BackupArchiveQuery>,
) -> ApiResult<Response> {
    let source = SourceBackup::find(&api, names)?;
    let paths: Vec<String> = query.paths.split(PATH_SEPARATOR).map(str::to_owned).collect();
    source.check_paths(&paths).await?;

    source.record_export(&api, &caller).await?;
    let selection = FileSelection::new(&paths);
    let archive = source.packed.archive(move |entry| selection.includes(entry));
    Ok(Body::from_stream(data::compress(archive)).into_response())
}

type RestoreCall = Call<BackupNames, NoQuery, RestoreFilesRequest>;

/// Restores in a task of its own, which continues if the client disconnects.
async fn restore(api: Arc<Api>, call: RestoreCall) -> ApiResult<FilesRestored> {
    let task = host::spawn(restore_files(api, call));
    task.await.map_err(|error| Failure::internal("restoring files", &error))?
}

async fn restore_files(api: Arc<Api>, call: RestoreCall) -> ApiResult<FilesRestored> {
    api.catch_up().await;
    let source = SourceBackup::find(&api, call.path)?;
    let paths = call.body.paths;
    let summary = source.check_paths(&paths).await?;
    check_database_is_closed(&api, &source, &summary)?;
    check_source_survives(&api, &source)?;

    let before = back_up_first(&api, call.key, &source).await.map_err(|failure| {
        failure.with_advice("Nothing was restored, because the current files could not be backed up first.")
    })?;
    let existing = before.summarize(&paths).await?;

    // The application may have been started during the backup.
    check_database_is_closed(&api, &source, &summary)?;
    let SourceBackup { application, service, packed, .. } = source;
    let access = RecordTransfer { application, service: service.clone(), is_import: true };
    record_access(&api, &call.caller, access).await?;

    let selection = FileSelection::new(&paths);
    let archive = packed.archive(move |entry| selection.includes(entry));
    if let Err(error) = data::import_files(&api.one_offs, application, &service, archive).await {
        // The client may be gone, and this is then the only trace.
        tracing::warn!(%application, %service, %error, "could not restore some files of a backup");
        let advice = format!("Backup {} has the files from before this restore.", before.number);
        return Err(copy_failed(&service, &error).with_advice(&advice));
    }

    let replaced = paths.into_iter().filter(|path| existing.has(path)).collect();
    Ok(FilesRestored { files: summary.files, backup_before: before.number, replaced })
}

/// Backs up the current files. The order has the request's key, so a repeated request finds the same backup.
async fn back_up_first(api: &Api, key: IdempotencyKey, source: &SourceBackup) -> ApiResult<SourceBackup> {
    let SourceBackup { application, service, .. } = source;
    let command = OrderBackup::new(*application, service.clone(), BackupTask::MakeFor(BackupReason::Import));
    let order = propose_order(api, key, command).await?.order;
    wait_for_order(api, *application, service, order).await?;

    let number = api.read(|state| {
        let backups = copies::backups_of(state, *application, service)?;
        let newest = backups.kept.iter().rfind(|backup| backup.occasion == Some(BackupReason::Import));
        newest.map(|backup| backup.number)
    });
    let number = number.ok_or_else(|| copy_failed(service, &io::Error::other("the new backup was deleted")))?;
    SourceBackup::find(api, (*application, service.clone(), number))
}

/// Refuses to replace an SQLite database that may be open. Its process would continue to write to the old file.
fn check_database_is_closed(api: &Api, source: &SourceBackup, summary: &SelectionSummary) -> ApiResult<()> {
    let Some(database) = &summary.database else { return Ok(()) };
    if api.read(|state| is_stopped(state, source.application)) {
        return Ok(());
    }

    let SourceBackup { name, workspace, .. } = source;
    let reason = format!(
        "`{}` is an SQLite database, and a running process would continue to write to the replaced file. Run \
         `pm stop {name}{workspace}`, wait until its commands have ended, repeat this restore, and then run \
         `pm start {name}{workspace}`.",
        database.escape_debug()
    );
    Err(Failure::conflict("application_running", "The application must be stopped first.", reason))
}

/// True if the application was stopped, and all its processes have ended.
fn is_stopped(state: &State, id: ApplicationId) -> bool {
    let Some(application) = state.applications().get(&id) else { return false };
    let has_instance = state
        .instances_of_application(application)
        .any(|instance| instance.wants_process() || !has_no_process(instance.seen.state));
    let has_cron = state.cron_runs().values().any(|run| run.application == id && run.running_command().is_some());
    let has_command = !application.runs.is_empty() || has_cron;

    application.stopped.is_some() && application.job.is_none() && !has_instance && !has_command
}

/// Refuses a source that the backup before the restore would displace.
fn check_source_survives(api: &Api, source: &SourceBackup) -> ApiResult<()> {
    let SourceBackup { application, service, number, name, workspace, .. } = source;
    let is_displaced = api.read(|state| {
        copies::backups_of(state, *application, service).is_some_and(|backups| is_next_displaced(backups, *number))
    });
    if !is_displaced {
        return Ok(());
    }

    let reason = format!(
        "Only {BACKUPS_PER_OCCASION_MAX} backups from before imports and restores of files are kept, so the next one \
         would delete backup {number}. Save your files first: add `--path` to \
         `pm service backup {name} {service} --download {number}{workspace}`. Then pass that archive to \
         `pm service import {name} {service}{workspace}`."
    );
    Err(Failure::conflict("backup_displaced", "This restore would delete its own backup.", reason))
}

/// True if the next backup before an import displaces the backup with this number.
fn is_next_displaced(backups: &Backups, number: u64) -> bool {
    if backups.is_protected {
        return false;
    }

    let is_counted = |backup: &&Backup| {
        backup.occasion == Some(BackupReason::Import) && backup.requested_by.as_deref() != Some(POINT_AUTHOR)
    };
    let newest_first = backups.kept.iter().rev().filter(is_counted);
    newest_first.skip(BACKUPS_PER_OCCASION_MAX - 1).any(|backup| backup.number == number)
}

#[cfg(test)]
mod tests {
    use common::time::Timestamp;
    use pacemaker_core::records::backups::BackupLocation;

    use super::*;

    #[test]
    fn only_the_oldest_backup_before_an_import_is_displaced() {
        let backup = |number| Backup {
            number,
            occasion: (number > 1).then_some(BackupReason::Import),
            ..Backup::unlisted(Timestamp(number), BackupLocation::Pacemakers)
        };
        let backups = Backups { kept: [1, 2, 3, 4].map(backup).to_vec(), ..Backups::default() };

        assert_eq!([1, 2, 3, 4].map(|number| is_next_displaced(&backups, number)), [false, true, false, false]);
    }
}
