//! `pm protect --restore`: asks for confirmation, starts the job that returns to a point, and follows it.

use common::api::ApplicationView;
use common::api::comparison::Consent;
use common::api::protection::{RETURN, ReturnPoint, ReturnRequest, VIEW};
use common::id::ApplicationName;

use crate::commands::job;
use crate::connection::follow::follow;
use crate::connection::queue::when_idle;
use crate::connection::{Connection, idempotency_key};
use crate::error::CommandResult;
use crate::terminal::confirm;
use crate::terminal::output::local;
use crate::terminal::suggestion::application_argument;

/// The return of an application to a point.
pub(super) struct Restore<'a> {
    pub(super) connection: &'a Connection,
    pub(super) name: &'a ApplicationName,
    pub(super) application: &'a ApplicationView,
    pub(super) point: &'a ReturnPoint,
    pub(super) request: ReturnRequest,
    pub(super) is_confirmed: bool,
    pub(super) detaches: bool,
}

impl Restore<'_> {
    pub(super) async fn run(&self) -> CommandResult {
        let connection = self.connection;
        let id = self.application.id;
        let action = format!("restore point {} of `{}`", self.point.number, self.name);

        let start = async || {
            let consent = self.confirm(&action).await?;
            let key = idempotency_key()?;
            let response = connection.client.change_with_consent(&RETURN, id, &self.request, &key, &consent).await;
            response.map_err(connection.failed(&*action))
        };
        let started = when_idle(connection, self.name, start).await?;
        if self.detaches {
            return job::finish(connection, &started, &action, true).await;
        }

        let created = follow(connection, started.job, &action).await?.job.created;
        let points = connection.get(&VIEW, id, &action).await?.points;
        let undo_point = points.iter().rfind(|point| point.number > self.point.number && point.at <= created);
        connection.print(self.point, |_| self.describe(undo_point))
    }

    /// True if the restore also brings back data.
    fn restores_data(&self) -> bool {
        !self.request.no_data && !self.point.services.is_empty()
    }

    /// Shows the comparison. Rewinding data always needs a confirmation.
    async fn confirm(&self, action: &str) -> CommandResult<Consent> {
        let connection = self.connection;
        let id = self.application.id;
        if self.is_confirmed || !self.restores_data() {
            return connection.confirm(&RETURN, id, &self.request, action).await;
        }

        let dry_run = connection.compare(&RETURN, id, &self.request, action).await?;
        connection.show_comparison(&dry_run)?;
        let command = format!("pm protect {} --restore {}", application_argument(self.application), self.point.number);
        let warning = format!(
            "This brings back {}. What was written since {} is set aside; `{command} --no-data` would keep it.",
            self.point,
            local(self.point.data_at.unwrap_or(self.point.at))
        );
        connection.progress.clear();
        confirm::ask(&warning, self.name.as_str(), action, &format!("{command} --yes"))?;
        Ok(dry_run.id.map_or(Consent::Missing, Consent::Comparison))
    }

    /// Describes the result. `undo_point` is the point that the cluster has made just before the restore.
    fn describe(&self, undo_point: Option<&ReturnPoint>) -> String {
        let number = self.point.number;
        let name = self.name;
        if !self.restores_data() {
            return format!("Restored point {number} of `{name}`. The data has not changed.");
        }

        let application = application_argument(self.application);
        let from = self.point.data_at.unwrap_or(self.point.at);
        let undo_hint = undo_point.map(|point| {
            format!(", and `{}` returns to the moment before this restore", point.undo_command(&application))
        });
        format!(
            "Restored point {number} of `{name}`: {}.\n\
             What was written from {} until now is set aside for a week: `pm service show {application}` lists it{}.",
            self.point,
            local(from),
            undo_hint.unwrap_or_default()
        )
    }
}
