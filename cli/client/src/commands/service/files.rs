//! Single files and folders of the backup of a directory: `pm service backup` with `--list`, `--file` or `--path`, and
//! `pm service restore --path`.

use common::api::backup_files::{
    BackupEntry, BackupEntryKind, BackupListing, BackupListingQuery, FilesRestored, LIST_FILES, PACK_FILES,
    PATH_SEPARATOR, READ_FILE, RESTORE_FILES, RestoreFilesRequest,
};
use common::api::services::BackupView;
use common::manifest::service::FILESYSTEM;
use common::size::ByteSize;
use common::text::shell_word;
use common::url_path;

use super::orders::{ApplicationService, ServiceRef, wait_for_backup};
use super::transfer::write_out;
use super::{ServiceTarget, choose};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;
use crate::terminal::output::{ago, local};
use crate::terminal::suggestion::{application_argument, command_with_yes};

/// The arguments of `pm service restore --path`.
pub(super) struct FileRestore<'a> {
    pub(super) target: &'a ServiceTarget,
    pub(super) backup: Option<u64>,
    pub(super) paths: &'a [String],
    pub(super) is_confirmed: bool,
}

/// The service with the given name, or the only directory.
async fn find_directory(
    connection: &Connection,
    target: &ServiceTarget,
    action: &str,
) -> CommandResult<ApplicationService> {
    let application = connection.application(&target.application).await?;
    let directories: Vec<_> = application
        .services
        .iter()
        .filter(|service| service.kind.as_ref().is_some_and(|kind| kind.as_str() == FILESYSTEM))
        .map(|service| service.name.clone())
        .collect();

    let only_directory = if directories.len() == 1 { directories.first() } else { None };
    choose(application, target.service.as_ref().or(only_directory), action)
}

/// Prints the files below a folder, or all files.
pub(super) async fn list(
    connection: &Connection,
    target: &ServiceTarget,
    number: u64,
    folders: &[String],
) -> CommandResult {
    let action = format!("list the files of backup {number} of `{}`", target.application);
    if folders.len() > 1 {
        return Err(CommandError::usage(action, "`--list` takes only one folder in `--path`"));
    }

    let ApplicationService { application, service } = find_directory(connection, target, &action).await?;
    let query = BackupListingQuery { path: folders.first().cloned().unwrap_or_default(), shallow: false };
    let listing = connection.client.get(&LIST_FILES, (application.id, service.name, number), &query).await;
    let listing = listing.map_err(connection.failed(action))?;

    connection.print(&listing, describe_listing)?;
    if listing.total > listing.entries.len() {
        connection.warn(format!(
            "these are only the first {} of {} files: name a folder with `--path`",
            listing.entries.len(),
            listing.total
        ));
    }
    Ok(())
}

/// One line for each file. A table would wrap long paths, which could then neither be searched nor copied.
fn describe_listing(listing: &BackupListing) -> String {
    if listing.entries.is_empty() {
        return "There are no files.".to_owned();
    }

    let line = |entry: &BackupEntry| {
        let size = match entry.kind {
            BackupEntryKind::File => ByteSize(entry.size).to_string(),
            BackupEntryKind::Link => "link".to_owned(),
            BackupEntryKind::Folder | BackupEntryKind::Special => "-".to_owned(),
        };
        format!("{size:>10}  {}  {}", local(entry.modified), on_one_line(&entry.path))
    };
    let lines: Vec<String> = listing.entries.iter().map(line).collect();
    lines.join("\n")
}

/// A path without the characters that a terminal would obey. Visitors often choose the names of uploads.
fn on_one_line(path: &str) -> String {
    path.replace(char::is_control, "\u{fffd}")
}

/// Writes the bytes of one file to standard output.
pub(super) async fn download_file(
    connection: &Connection,
    target: &ServiceTarget,
    number: u64,
    file: &str,
) -> CommandResult {
    let action = format!("download a file from backup {number} of `{}`", target.application);
    let ApplicationService { application, service } = find_directory(connection, target, &action).await?;

    let names = (application.id, service.name, number);
    let path = format!("{}?path={}", READ_FILE.path_to(&names), url_path::encode_query_value(file));
    let content = connection.client.stream_at(&READ_FILE, path, None).await.map_err(connection.failed(&action))?;
    write_out(connection, content, &action).await
}

/// Writes an archive of some files and folders to standard output.
pub(super) async fn download_archive(
    connection: &Connection,
    target: &ServiceTarget,
    number: u64,
    paths: &[String],
) -> CommandResult {
    let action = format!("download files from backup {number} of `{}`", target.application);
    let ApplicationService { application, service } = find_directory(connection, target, &action).await?;

    let names = (application.id, service.name, number);
    let paths = url_path::encode_query_value(&paths.join(PATH_SEPARATOR));
    let path = format!("{}?paths={paths}", PACK_FILES.path_to(&names));
    let content = connection.client.stream_at(&PACK_FILES, path, None).await.map_err(connection.failed(&action))?;
    write_out(connection, content, &action).await
}

/// Puts some files and folders back, after confirmation.
pub(super) async fn restore(connection: &Connection, arguments: &FileRestore<'_>) -> CommandResult {
    let action = format!("restore files of `{}`", arguments.target.application);
    let origin = find_directory(connection, arguments.target, &action).await?;
    let backup = choose_backup(&origin, arguments.backup, &action)?;
    let number = backup.number;
    let ApplicationService { application, service } = &origin;
    let name = &service.name;

    if !arguments.is_confirmed {
        let paths: Vec<String> = arguments.paths.iter().map(|path| format!("`{}`", on_one_line(path))).collect();
        let warning = format!(
            "Backup {number} ({}, {}) will replace {} in `{name}` of `{}`. All other files stay, including those that \
             were added to a folder since.",
            backup.origin(),
            ago(backup.data_time()),
            paths.join(", "),
            application.name
        );
        let words = path_arguments(arguments.paths);
        let command = format!("service restore {} {name} --backup {number} --path {words}", application.name);
        confirm::ask(&warning, name.as_str(), &action, &command_with_yes(&command, &application.workspace))?;
    }

    wait_for_backup(connection, ServiceRef::new(application.id, name), &action).await?;
    connection.inform("Backing up the current files, and then restoring. This continues if you press Ctrl-C.");
    let request = RestoreFilesRequest { paths: arguments.paths.to_vec() };
    let restored = connection.change(&RESTORE_FILES, (application.id, name.clone(), number), &request, &action).await?;
    connection.print(&restored, |restored| describe_restored(&origin, number, restored))
}

/// The backup with this number. The default is not one from before an earlier restore, which has the damage.
fn choose_backup<'a>(
    origin: &'a ApplicationService,
    number: Option<u64>,
    action: &str,
) -> CommandResult<&'a BackupView> {
    let ApplicationService { application, service } = origin;
    let (chosen, reason) = match number {
        Some(number) => (service.backups.iter().find(|backup| backup.number == number), "there is no such backup"),
        None => (
            service.backups.iter().filter(|backup| backup.expires.is_none()).max_by_key(|backup| backup.at),
            "it has no scheduled or manual backup, and you must name any other with `--backup`",
        ),
    };

    chosen.ok_or_else(|| {
        let next = format!("`pm service show {} {}` lists them", application_argument(application), service.name);
        CommandError::failed(action, reason).next(next)
    })
}

fn describe_restored(origin: &ApplicationService, number: u64, restored: &FilesRestored) -> String {
    let application = application_argument(&origin.application);
    let name = &origin.service.name;
    let before = restored.backup_before;

    let files = if restored.files == 1 { "1 file".to_owned() } else { format!("{} files", restored.files) };
    let undo = if restored.replaced.is_empty() {
        format!("No file was replaced. Backup {before} has the directory as it was before, for a week.")
    } else {
        format!(
            "For a week, `pm service restore {application} {name} --backup {before} --path {}` brings the replaced \
             files back.",
            path_arguments(&restored.replaced)
        )
    };
    format!("Restored {files} of `{name}` from backup {number}. All other files are unchanged.\n{undo}")
}

/// The paths as the values of `--path`.
fn path_arguments(paths: &[String]) -> String {
    let word = |path: &String| {
        let prefix = if path.starts_with('-') { "./" } else { "" };
        shell_word(&format!("{prefix}{}", on_one_line(path)))
    };
    let words: Vec<String> = paths.iter().map(word).collect();
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use common::time::Timestamp;

    use super::*;

    #[test]
    fn name_of_a_file_cannot_control_the_terminal_or_add_a_line() {
        let path = "a\u{1b}[2J\nb".to_owned();
        let entry = BackupEntry { path, kind: BackupEntryKind::File, size: 1, modified: Timestamp(0) };

        let text = describe_listing(&BackupListing { entries: vec![entry], total: 1 });

        assert!(text.ends_with("a\u{fffd}[2J\u{fffd}b") && !text.contains(char::is_control), "{text:?}");
    }
}
