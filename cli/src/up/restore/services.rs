//! Restores the services of a restored cluster, each from the newest data that works.
//!
//! The old cluster went on after its backup. So the bucket may have newer backups than the state knows, and may have
//! lost the ones that it knows.

use std::process::{Command, Stdio};

use common::api::applications::{ServiceView, VIEW};
use common::api::buckets::{UNKNOWN, UnknownBackup};
use common::api::{ApplicationView, NoQuery};
use common::time::Timestamp;

use super::DOING;
use crate::connection::Connection;
use crate::error::CommandError;
use crate::output::ago;
use crate::suggestion::typed_application;

/// How the name of an object begins that belongs to an archive, and is no backup by itself.
const ARCHIVE_PART: &str = "0-";

/// A service whose data was on a lost machine.
struct LostService<'a> {
    connection: &'a Connection,
    application: &'a ApplicationView,
    service: &'a ServiceView,
}

/// Restores every service whose data is missing, in a cluster whose backup was `made` then. Returns false if one could
/// not be restored.
pub(super) async fn restore_missing(
    connection: &Connection,
    made: Timestamp,
) -> Result<bool, CommandError> {
    let client = &connection.client;
    let found = tokio::try_join!(
        client.applications(None, None),
        client.get(&UNKNOWN, (), &NoQuery {})
    );
    let (applications, mut newer) = found.map_err(connection.failed(DOING))?;
    newer.unknown.retain(|backup| backup.at > made);
    for failure in &newer.failures {
        connection.progress.line(&format!("notice: {failure}"));
    }
    let mut is_complete = true;
    for application in &applications {
        let services = application.services.iter();
        for service in services.filter(|service| service.of.is_none() && service.missing.is_some())
        {
            let lost = LostService {
                connection,
                application,
                service,
            };
            let source = lost.restore(&newer.unknown).await?;
            is_complete &= source.is_some();
            let (typed, name) = (typed_application(application), &service.name);
            connection.progress.line(&match source {
                Some(source) => format!("restored `{name}` of `{}` from {source}", application.name),
                None => format!("could not restore `{name}`: `pm service show {typed} {name}` says what you can do"),
            });
        }
    }
    Ok(is_complete)
}

impl LostService<'_> {
    /// Tries the newest of the `unknown` backups, the archive, and the other backups. Returns the one that worked.
    async fn restore(&self, unknown: &[UnknownBackup]) -> Result<Option<String>, CommandError> {
        let (application, name) = (self.application, &self.service.name);
        let folder = format!("/{}/{}/{name}/", application.workspace, application.name);
        let newest = unknown.iter().find(|backup| {
            backup
                .object
                .split_once(&folder)
                .is_some_and(|(_, file)| !file.starts_with(ARCHIVE_PART))
        });
        let is_adopted =
            newest.is_some_and(|backup| self.attempt(&["backup", "--adopt", &backup.object]));
        let view = self
            .connection
            .client
            .get(&VIEW, application.id, &NoQuery {})
            .await;
        let services = view.map_err(self.connection.failed(DOING))?.services;
        let backups = services
            .into_iter()
            .filter(|service| service.name == *name)
            .flat_map(|service| service.backups);
        // Replaced data and copies were on the lost machine too.
        let mut backups: Vec<_> = backups
            .filter(|backup| !backup.is_replaced_data() && backup.copy.is_none())
            .collect();
        backups.sort_by_key(|backup| std::cmp::Reverse(backup.at));

        let sources = backups.iter().map(|backup| {
            let source = format!("backup {} ({})", backup.number, ago(backup.at));
            ("--backup", backup.number.to_string(), source)
        });
        let mut sources: Vec<_> = sources.collect();
        if self.service.server.is_some() {
            let source = "its archive, as far as the cluster's backup knew it".to_owned();
            sources.insert(
                usize::from(is_adopted).min(sources.len()),
                ("--to", "latest".to_owned(), source),
            );
        }
        let mut sources = sources.into_iter();
        let working =
            sources.find(|(flag, value, _)| self.attempt(&["restore", "--yes", flag, value]));
        Ok(working.map(|(.., source)| source))
    }

    /// Runs a verb of `pm service`, and prints its error if it fails.
    fn attempt(&self, verb: &[&str]) -> bool {
        let mut command = Command::new("/proc/self/exe");
        command
            .arg("service")
            .args(verb)
            .args(["--url", &self.connection.url]);
        command.args(["--workspace", self.application.workspace.as_str()]);
        command.args(["--", &self.application.name, self.service.name.as_str()]);
        // The login that `pm up` has saved applies.
        command
            .env_remove("PM_TOKEN")
            .env_remove("PM_CA")
            .stdin(Stdio::null());
        let why = match command.output() {
            Ok(output) if output.status.success() => return true,
            Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
            Err(error) => error.to_string(),
        };
        self.connection.progress.line(why.trim());
        false
    }
}
